// Storage errors and the exit codes that they map to.
//
// Every failure in runtime/consensus/storage is returned as a storage_error. Its code determines
// the process's exit code (exit_code below). Its message is for the operator and suggests what to
// do.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <utility>

namespace blixard::storage {

enum class storage_errc : std::uint8_t {
  io,           // a read, write or sync failed; after a failed sync the process must stop
  no_space,     // ENOSPC or EDQUOT: nothing was lost, and the write can be retried later
  no_files,     // EMFILE or ENFILE: a file could not be opened; can be retried like no_space
  locked,       // another process holds the lock on the data directory
  other_owner,  // the data belongs to another node or cluster
  too_new,      // written in a newer format
  corrupt,      // damage that may mean lost data
  not_found,    // no such file or directory
  read_only,    // the data directory cannot be written (permissions, read-only mount)
  not_usable,   // a file exists where a directory is expected, or vice versa
};

struct storage_error {
  storage_errc code = storage_errc::io;
  int sys = 0;  // errno, or 0 if no system call failed
  std::string message;
};

template <class T>
using result = tl::expected<T, storage_error>;

[[nodiscard]] std::string_view to_string(storage_errc code) noexcept;
/// Returns the node's exit code for a fatal storage error (config/config.hpp): 5, 6, 7, 10, 11 or
/// 12, or 3 for not_usable.
[[nodiscard]] int exit_code(storage_errc code) noexcept;
/// Builds the error for a failed system call. Classifies ENOSPC, EMFILE, EROFS, EACCES, ENOENT,
/// ENOTDIR and EISDIR.
[[nodiscard]] storage_error system_error(int sys, std::string_view what, std::string_view path);
/// Returns true for no_space and no_files: the operation had no effect and may succeed later.
[[nodiscard]] bool is_retryable(storage_errc code) noexcept;
/// Returns true for EIO, which indicates a bad sector. A retry or a read elsewhere may still
/// succeed.
[[nodiscard]] bool is_unreadable(const storage_error& e) noexcept;
[[nodiscard]] inline tl::unexpected<storage_error> fail(storage_errc code, std::string message) {
  return tl::unexpected(storage_error{code, 0, std::move(message)});
}

}  // namespace blixard::storage
