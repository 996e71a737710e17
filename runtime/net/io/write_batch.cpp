#include "runtime/net/io/write_batch.hpp"

#include <cstring>

namespace blixard::net {

write_batch::write_batch() : stage_(stage_bytes) { regions_.reserve(regions_max); }

void write_batch::clear(std::size_t limit_bytes) noexcept {
  regions_.clear();
  staged_ = 0;
  bytes_ = 0;
  limit_bytes_ = limit_bytes;
  full_ = false;
}

std::size_t write_batch::add(const frame& f, std::size_t skip) {
  std::size_t added = 0;
  const auto put = [&](std::span<const std::byte> data) {
    if (skip >= data.size()) {
      skip -= data.size();
      return true;
    }
    data = data.subspan(skip);
    skip = 0;
    const auto available = limit_bytes_ - bytes_ - added;
    const bool fits_entirely = data.size() <= available;
    if (!fits_entirely) data = data.first(available);
    if (!data.empty() && !add_bytes(data)) return false;
    added += data.size();
    return fits_entirely;
  };
  const auto header = encode(f.header());
  bool fits = put(header);
  for (std::size_t i = 0; fits && i < f.pieces().size(); ++i) fits = put(f.pieces()[i].bytes());
  bytes_ += added;
  full_ = !fits || bytes_ >= batch_max_bytes;
  return added;
}

bool write_batch::add_bytes(std::span<const std::byte> data) {
  if (data.size() <= copy_max_bytes) return stage(data);
  if (regions_.size() == regions_max) return false;
  regions_.push_back({const_cast<std::byte*>(data.data()), data.size()});  // never written to
  return true;
}

bool write_batch::stage(std::span<const std::byte> data) {
  if (staged_ + data.size() > stage_.size()) return false;
  std::byte* to = stage_.data() + staged_;
  const bool extends =
      !regions_.empty() &&
      static_cast<std::byte*>(regions_.back().iov_base) + regions_.back().iov_len == to;
  if (!extends && regions_.size() == regions_max) return false;
  std::memcpy(to, data.data(), data.size());
  staged_ += data.size();
  if (extends)
    regions_.back().iov_len += data.size();
  else
    regions_.push_back({to, data.size()});
  return true;
}

}  // namespace blixard::net
