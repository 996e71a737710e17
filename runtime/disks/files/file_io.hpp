// Positioned reads and writes on a replica's data file. Each call transfers all bytes or fails.
#pragma once

#include <cstdint>
#include <span>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::disks {

/// Fills `into`. Fails on a read error or at the end of the file.
[[nodiscard]] tl::expected<void, error> read_at(int fd, std::uint64_t offset,
                                                std::span<std::byte> into);
/// Writes all of `bytes`. `what` is the prefix of the error message.
[[nodiscard]] tl::expected<void, error> write_at(int fd, std::uint64_t offset,
                                                 std::span<const std::byte> bytes,
                                                 const char* what);
/// Zeroes an extent, and frees its space if the file system supports that. Returns an errno value,
/// or 0.
[[nodiscard]] int zero_extent(int fd, std::uint64_t offset, std::uint64_t length);

}  // namespace blixard::disks
