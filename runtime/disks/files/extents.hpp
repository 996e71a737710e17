// Changes parts of a disk's file, and keeps its holes and shared blocks where that is possible.
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/base/files/sparse.hpp"

namespace blixard::disks {

/// Zeroes an extent, and frees its space if the file system supports that. Returns an errno value,
/// or 0.
[[nodiscard]] int zero_extent(int fd, std::uint64_t offset, std::uint64_t length);

/// Reads as much as possible, page by page after an error, and returns the parts that it has read.
/// The rest of `into` is unspecified.
[[nodiscard]] std::vector<file_extent> read_readable_parts(int fd, std::uint64_t offset,
                                                           std::span<std::byte> into);

/// Receives a part that has to change. `data` is empty if the part is to be zeroed.
using difference_fn = std::function<tl::expected<void, error>(
    std::uint64_t offset, std::uint64_t length, std::span<const std::byte> data)>;
/// Calls `change` for each run of 4 KiB blocks in which the file differs from `wanted` at `offset`.
/// What cannot be read counts as different.
[[nodiscard]] tl::expected<void, error> for_each_difference(int fd, std::uint64_t offset,
                                                            std::span<const std::byte> wanted,
                                                            const difference_fn& change);
/// Makes the file equal to `wanted` at `offset`. Blocks that are equal already stay as they are, so
/// holes remain holes, and shared blocks remain shared.
[[nodiscard]] tl::expected<void, error> write_differences(int fd, std::uint64_t offset,
                                                          std::span<const std::byte> wanted);

}  // namespace blixard::disks
