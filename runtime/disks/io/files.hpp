// Blocks of a copy's file, all or an error.
#pragma once

#include <cstdint>
#include <span>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::disks {

/// Reads all of `into`. Errors: an unreadable place, the end of the file.
[[nodiscard]] tl::expected<void, error> read_at(int fd, std::uint64_t offset,
                                                std::span<std::byte> into);
/// `what` it is for the message.
[[nodiscard]] tl::expected<void, error> write_at(int fd, std::uint64_t offset,
                                                 std::span<const std::byte> bytes,
                                                 const char* what);

}  // namespace blixard::disks
