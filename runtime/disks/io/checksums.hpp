// Checksums of a disk's ranges, by which two copies are compared without sending them: XXH3, 128
// bits. Not against anybody who wants two ranges to look alike: a guest writes to its own disk
// only.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <span>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/disks/io/wire.hpp"

namespace blixard::disks {

using checksum = std::array<std::byte, checksum_bytes>;

/// Of each range in `length` bytes at `offset`, where one begins; the last may be shorter. A hole
/// is as good as zeroes, and not read. `scratch`: range_bytes. Errors: unreadable places.
[[nodiscard]] tl::expected<void, error> checksums_of(int fd, std::uint64_t offset,
                                                     std::uint64_t length, std::span<checksum> out,
                                                     std::span<std::byte> scratch);

/// Where the next byte at or behind `offset` lies that is in no hole; UINT64_MAX: there is none.
[[nodiscard]] std::uint64_t next_data(int fd, std::uint64_t offset) noexcept;

[[nodiscard]] constexpr std::size_t ranges_in(std::uint64_t length) noexcept {
  return static_cast<std::size_t>((length + range_bytes - 1) / range_bytes);
}

}  // namespace blixard::disks
