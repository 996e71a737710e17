#include "runtime/disks/files/checksums.hpp"

#define XXH_INLINE_ALL
#include <xxhash.h>

#include <fcntl.h>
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
                                       std::span<checksum> out, std::span<std::byte> scratch) {
  CHECK_GE(scratch.size(), range_bytes);
  CHECK_EQ(out.size(), ranges_in(length));
  static const checksum hole_checksum = checksum_of(zero_range);
  if (offset == 0) (void)::posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
  std::uint64_t data = next_possible_data(fd, offset);
  for (auto& sum : out) {
    const auto size = static_cast<std::size_t>(std::min<std::uint64_t>(length, range_bytes));
    if (data < offset) data = next_possible_data(fd, offset);
    if (data >= offset + size) {
      sum = size == range_bytes ? hole_checksum : checksum_of(std::span{zero_range}.first(size));
    } else {
      if (auto ok = read_at(fd, offset, scratch.first(size)); !ok) return ok;
      sum = checksum_of(scratch.first(size));
    }
    offset += size;
    length -= size;
  }
  return {};
}

std::vector<replication::block_sum> block_sums_of(int fd, file_extent part,
                                                  std::span<std::byte> scratch,
                                                  std::span<const replication::block_sum> other) {
  std::vector<replication::block_sum> out;
  for (auto at = part.begin; at < part.end; at += range_bytes) {
    const auto size = std::min<std::uint64_t>(part.end - at, range_bytes);
    checksum sum{};
    if (out.size() < other.size() && other[out.size()] == block_sum_of_hole() &&
        reports_holes_cheaply(fd) && next_data(fd, at) < at + size)
      out.push_back(replication::any_content);
    else if (checksums_of(fd, at, size, {&sum, 1}, scratch))
      out.push_back(shortened(sum));
    else
      out.push_back(replication::unreadable_sum);
  }
  return out;
}

void shorten_all(std::span<const std::byte> reply, std::span<replication::block_sum> into) {
  for (std::size_t i = 0; i < reply.size() / checksum_bytes; ++i) {
    checksum sum{};
    std::ranges::copy(reply.subspan(i * checksum_bytes, checksum_bytes), sum.begin());
    into[i] = shortened(sum);
  }
}

}  // namespace blixard::disks
