// `vm screen --open`: shows a VM's screen (screen_link.hpp) in a VNC viewer on this machine.
//
// The viewer connects to a Unix socket in a private directory, because a TCP port would be open to
// all local users. If no viewer can be started, as on a host without a desktop, the socket is still
// created, for use with `ssh -L`.
#pragma once

#include <cstdio>

#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/format.hpp"
#include "runtime/client/port.hpp"

namespace blixard::shell {

[[nodiscard]] bool wants_viewer(const cli::invocation& inv);

/// Blocks until the viewer exits or `stop_fd` is readable. The result is empty unless there was an
/// error. Notes are written to `err`.
[[nodiscard]] cli::command_result run_viewer(client::port& p, const cli::invocation& inv,
                                             int stop_fd, std::FILE* err);

}  // namespace blixard::shell
