// A file of one page that other processes map, such as the lease page and the status page.
//
// Its owner changes it with system calls, and never through a mapping. A store into a mapping
// cannot return an error, and on a hung drive it blocks while it holds the lock of the address
// space, which sooner or later stops every thread of the process.
#pragma once

#include <sys/types.h>

#include <cstddef>
#include <span>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"

namespace blixard {

inline constexpr std::size_t page_file_bytes = 4096;

/// Opens or creates the file, and allocates its block so that a full disk cannot fail later writes.
/// They can still fail on ZFS, or on btrfs after a snapshot. Errors are those of system_error.
[[nodiscard]] tl::expected<unique_fd, error> open_page_file(const std::string& path, mode_t mode);

/// Returns false, with errno set, if the bytes were not written.
bool write_page_bytes(int fd, std::size_t offset, std::span<const std::byte> bytes) noexcept;
template <class T>
bool write_to_page(int fd, std::size_t offset, const T& value) noexcept {
  return write_page_bytes(fd, offset, std::as_bytes(std::span{&value, 1}));
}

/// Rewrites the page's last byte, which is unused, and waits until the drive has the page. Returns
/// false, with errno set, if that fails.
bool sync_page(int fd) noexcept;

}  // namespace blixard
