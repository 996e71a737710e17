// See list_chunks.hpp.
#include "runtime/state/core/list_chunks.hpp"

#include <utility>

namespace blixard::state {
namespace {

constexpr std::size_t min_buffer_bytes = 4 * limits::KiB;  // buffer size
constexpr std::size_t max_buffer_bytes = 64 * limits::KiB;

}  // namespace

std::size_t page_size_for(std::uint32_t limit) noexcept {
  return limit == 0 ? limits::list_max_items : std::min<std::size_t>(limit, limits::list_max_items);
}

std::uint8_t* field_writer::add(int field, std::size_t size) {
  return write_length(field, size, reserve(size_of_bytes(field, size)));
}

void field_writer::add_varint(int field, std::uint64_t value) {
  write_varint(field, value, reserve(size_of_varint(field, value)));
}

std::vector<slice> field_writer::take(slice first) {
  std::vector<slice> out{std::move(first)};
  finish();
  std::ranges::move(done_, std::back_inserter(out));
  done_.clear();
  return out;
}

std::uint8_t* field_writer::reserve(std::size_t bytes) {
  if (!open_ || used_ + bytes > open_->capacity()) {
    finish();
    open_ = buffer::make(std::max(bytes, std::clamp(size_, min_buffer_bytes, max_buffer_bytes)));
  }
  auto* to = reinterpret_cast<std::uint8_t*>(open_->data()) + used_;
  used_ += bytes;
  size_ += bytes;
  return to;
}

void field_writer::finish() {
  if (!open_) return;
  const auto* from = open_->data();
  done_.emplace_back(std::exchange(open_, nullptr), from, std::exchange(used_, 0));
}

std::vector<slice> chunked_listing::take(const pb::Answer& head) {
  const auto fields = head.ByteSizeLong();
  const auto size = out_.size();
  auto b = buffer::make(fields + size_of_bytes(result_, 0) + 10);
  auto* const from = reinterpret_cast<std::uint8_t*>(b->data());
  auto* const to = write_length(result_, size, head.SerializeWithCachedSizesToArray(from));
  const auto* const at = b->data();
  return out_.take(slice{std::move(b), at, static_cast<std::size_t>(to - from)});
}

}  // namespace blixard::state
