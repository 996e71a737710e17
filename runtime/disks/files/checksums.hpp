// Checksums of a disk's 64 KiB ranges, used to compare two replicas without transferring their
// data. The hash is 128-bit XXH3. It is not collision-resistant, which is acceptable because a
// guest can only write to its own disk.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <span>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/limits.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/disks/replication/evidence.hpp"

namespace blixard::disks {

inline constexpr std::size_t range_bytes = 64 * limits::KiB;
inline constexpr std::size_t checksum_bytes = 16;
using checksum = std::array<std::byte, checksum_bytes>;

/// Returns the short form of a checksum, which is compared, stored and replicated.
[[nodiscard]] replication::block_sum shortened(const checksum& sum) noexcept;
[[nodiscard]] replication::block_sum block_sum_of(std::span<const std::byte> range);
/// Precondition: `range` has at most range_bytes.
[[nodiscard]] bool is_all_zeroes(std::span<const std::byte> range) noexcept;
/// Returns the short checksum of a whole range of zeroes.
[[nodiscard]] replication::block_sum block_sum_of_hole();

/// Computes one checksum for each range in the `length` bytes at `offset`. `offset` must be at the
/// start of a range; the last range may be shorter. Known holes are not read.
/// `scratch` must hold range_bytes. Fails if a read fails.
///
/// A pass from the file's start drops its page cache, so that the drive is read.
[[nodiscard]] tl::expected<void, error> checksums_of(int fd, std::uint64_t offset,
                                                     std::uint64_t length, std::span<checksum> out,
                                                     std::span<std::byte> scratch);

/// Like checksums_of(), but a range that cannot be read gets unreadable_sum. `other` may have the
/// checksums of another replica. Data is then not read where that replica has only zeroes, and gets
/// any_content.
[[nodiscard]] std::vector<replication::block_sum> block_sums_of(
    int fd, file_extent part, std::span<std::byte> scratch,
    std::span<const replication::block_sum> other = {});

/// Shortens the checksums in a reply. Precondition: `into` has room for all.
void shorten_all(std::span<const std::byte> reply, std::span<replication::block_sum> into);

[[nodiscard]] constexpr std::size_t ranges_in(std::uint64_t length) noexcept {
  return static_cast<std::size_t>((length + range_bytes - 1) / range_bytes);
}

}  // namespace blixard::disks
