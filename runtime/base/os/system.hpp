// Converts errno values to errors, and reads, replaces, syncs and locks small files. The Raft log
// and its snapshots use a separate file layer (runtime/consensus/storage), into which simulations
// can inject faults.
#pragma once

#include <cerrno>
#include <cstddef>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"

namespace blixard {

/// Returns the system's description of an errno value.
[[nodiscard]] std::string system_text(int code = errno);
/// Maps ENOENT to not_found, ENOSPC and EDQUOT to disk_full, EACCES and EPERM to permission_denied,
/// and everything else to internal.
[[nodiscard]] errc errc_of_system(int code) noexcept;
/// Returns an error with the mapped code and the message "`what`: description".
[[nodiscard]] error system_error(const std::string& what, int code = errno);
/// Returns true for the errno values with which a drive or file system reports lost data. Any other
/// failure, such as a lack of descriptors, memory or permission, says nothing about a file.
[[nodiscard]] bool is_data_error(int code) noexcept;
/// Returns true if a message, such as another program's, quotes the system's description of a lack
/// of descriptors, memory or threads. The same operation may succeed later.
[[nodiscard]] bool mentions_shortage(std::string_view message);

/// Large enough for any VM record (runtime/guard/shared/record.hpp). Linux allows a command 2 MiB
/// of arguments and environment, and each byte takes up to six in JSON.
inline constexpr std::size_t file_max_bytes = std::size_t{16} << 20U;

/// Returns up to `max_bytes` of the file's contents. Errors: as for system_error().
[[nodiscard]] tl::expected<std::string, error> read_file(const std::string& path,
                                                         std::size_t max_bytes = file_max_bytes);
/// Replaces the file atomically, by writing PATH.tmp and renaming it. If `durable` is set, the new
/// contents survive a power failure once the function has returned.
[[nodiscard]] tl::expected<void, error> write_file(const std::string& path, std::string_view text,
                                                   bool durable);
/// Overwrites the file in place, for use when the disk is too full for a temporary file. A reader
/// may see a partial write, and on a full disk the write still fails if it needs another block. If
/// the old contents were longer, the remainder is filled with spaces. `durable` is as for
/// write_file().
[[nodiscard]] tl::expected<void, error> overwrite_file(const std::string& path,
                                                       std::string_view text, bool durable);

/// Creates the directory with mode 0700 if it does not exist. Does not sync it.
[[nodiscard]] tl::expected<void, error> make_directory(const std::string& path);
/// Syncs a file's contents or a directory's entries, so that they survive a power failure.
[[nodiscard]] tl::expected<void, error> sync_path(const std::string& path);

/// Opens or creates a lock file and locks it without waiting. Errors: errc::conflict if it is
/// already locked; otherwise as for system_error().
[[nodiscard]] tl::expected<unique_fd, error> take_lock(const std::string& path);
/// Like take_lock(), but excludes only writers: several readers can hold the lock together.
[[nodiscard]] tl::expected<unique_fd, error> take_read_lock(const std::string& path);

}  // namespace blixard
