#include "runtime/disks/io/checksums.hpp"

#define XXH_INLINE_ALL
#include <xxhash.h>

#include <algorithm>
#include <cstring>

#include "messages/check.hpp"
#include "runtime/base/os/file_io.hpp"

namespace blixard::disks {
namespace {

checksum checksum_of(std::span<const std::byte> bytes) {
  XXH128_canonical_t sum;
  XXH128_canonicalFromHash(&sum, XXH3_128bits(bytes.data(), bytes.size()));
  checksum out;
  static_assert(sizeof sum.digest == sizeof out);
  std::memcpy(out.data(), sum.digest, sizeof out);
  return out;
}

constexpr std::array<std::byte, range_bytes> zero_range{};

}  // namespace

replication::block_sum shortened(const checksum& sum) noexcept {
  replication::block_sum out = 0;
  std::memcpy(&out, sum.data(), sizeof out);
  return out | 1;
}

replication::block_sum block_sum_of(std::span<const std::byte> range) {
  return shortened(checksum_of(range));
}

bool is_all_zeroes(std::span<const std::byte> range) noexcept {
  return std::memcmp(range.data(), zero_range.data(), range.size()) == 0;
}

replication::block_sum block_sum_of_hole() {
  static const auto sum = block_sum_of(zero_range);
  return sum;
}

tl::expected<void, error> checksums_of(int fd, std::uint64_t offset, std::uint64_t length,
                                       std::span<checksum> out, std::span<std::byte> scratch,
                                       std::span<const checksum> other) {
  CHECK_GE(scratch.size(), range_bytes);
  CHECK_EQ(out.size(), ranges_in(length));
  static const checksum hole_checksum = checksum_of(zero_range);
  std::uint64_t data = next_data(fd, offset);
  for (std::size_t i = 0; i < out.size(); ++i) {
    auto& sum = out[i];
    const auto size = static_cast<std::size_t>(std::min<std::uint64_t>(length, range_bytes));
    if (data < offset) data = next_data(fd, offset);
    if (data >= offset + size) {
      sum = size == range_bytes ? hole_checksum : checksum_of(std::span{zero_range}.first(size));
    } else if (i < other.size() && other[i] == hole_checksum) {
      sum = {};
    } else {
      if (auto ok = read_at(fd, offset, scratch.first(size)); !ok) return ok;
      sum = checksum_of(scratch.first(size));
    }
    offset += size;
    length -= size;
  }
  return {};
}

}  // namespace blixard::disks
