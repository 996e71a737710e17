// Positioned reads and writes, and syncs. All data that the product keeps in files passes through
// here, except for the Raft log and the relay's io_queue; scripts/rules enforces that. One set of
// fault points (file.read, file.write and file.sync) therefore reaches disks, images, snapshots,
// backups and saved memory.
//
// Short transfers and interruptions are continued. `what` is the start of an error's message, and
// the errors are those of system_error.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard {

/// Returns the number of bytes read, which is less than requested only at the end of the file.
[[nodiscard]] tl::expected<std::size_t, error> read_up_to(int fd, std::uint64_t offset,
                                                          std::span<std::byte> into,
                                                          std::string_view what);
/// Like read_up_to(), but returns the bytes.
[[nodiscard]] tl::expected<std::string, error> read_text_at(int fd, std::uint64_t offset,
                                                            std::size_t max_bytes,
                                                            std::string_view what);
/// Fills `into`. The end of the file is an error.
[[nodiscard]] tl::expected<void, error> read_at(int fd, std::uint64_t offset,
                                                std::span<std::byte> into,
                                                std::string_view what = "cannot read the disk");

[[nodiscard]] tl::expected<void, error> write_at(int fd, std::uint64_t offset,
                                                 std::span<const std::byte> bytes,
                                                 std::string_view what);
[[nodiscard]] inline tl::expected<void, error> write_at(int fd, std::uint64_t offset,
                                                        std::string_view bytes,
                                                        std::string_view what) {
  return write_at(fd, offset, std::as_bytes(std::span{bytes}), what);
}

/// Makes the file's data and size durable.
[[nodiscard]] tl::expected<void, error> sync_data(int fd, std::string_view what);

}  // namespace blixard
