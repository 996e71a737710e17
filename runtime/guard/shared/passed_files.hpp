// Hands files and listening sockets to QEMU as descriptors.
//
// A confined QEMU can neither create a Unix socket nor open a file that was unknown at its start.
// Disks and CDs are passed even at the start: a Landlock rule cannot be revoked, so QEMU would keep
// its access to a detached disk, and a deleted image would keep its space. QEMU finds a file in a
// descriptor set whose number is derived from the file's path, so no table is needed to tell which
// file QEMU has. An unconfined QEMU gets its files in the same way.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/guard/shared/qmp.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

/// Returns the number of the descriptor set for the file at `path`. Pure.
[[nodiscard]] int fdset_of(std::string_view path) noexcept;
/// Returns the name under which QEMU opens the file at `path`. Pure.
[[nodiscard]] std::string fdset_path(std::string_view path);
/// Returns the arguments of `add-fd` and `remove-fd` for the file at `path`. Pure.
[[nodiscard]] std::string fdset_arguments(std::string_view path);

/// Opens the file, or creates the listener in the VM's `directory`. Errors: those of system_error.
[[nodiscard]] tl::expected<unique_fd, error> open_passed(const std::string& directory,
                                                         const passed_file& file);

/// A QMP command that refers to `file`: to a listener by its path as the name of a descriptor, and
/// to any other file by fdset_path().
struct file_command {
  const char* command = nullptr;
  std::string arguments;
  passed_file file = {};  // an empty path means that the command needs no file
};
/// Sends a QMP command, with a descriptor unless that is -1.
using qmp_send =
    std::function<void(const char*, const std::string&, int, qmp_client::answer_handler)>;
/// Passes the file, and sends the command. QEMU keeps the file only if the command opens it. `done`
/// is called once, also if the file cannot be opened.
void send_file_command(const qmp_send& send, const std::string& directory, const file_command& what,
                       qmp_client::answer_handler done);

}  // namespace blixard::vm
