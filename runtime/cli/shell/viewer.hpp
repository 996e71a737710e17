// `vm screen --open`: a VM's screen (screen_link.hpp) in a VNC viewer on this machine.
//
// The viewer connects to a unix socket in a folder of its own that only this user may enter: a port
// would be open to all users of the machine. Where no viewer can be started, as on a host without a
// desktop, the socket is there all the same, for `ssh -L`.
#pragma once

#include <cstdio>

#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/format.hpp"
#include "runtime/client/port.hpp"

namespace blixard::shell {

[[nodiscard]] bool wants_viewer(const cli::invocation& inv);

/// Blocks until the viewer has ended, or `stop_fd` is readable. The result has nothing to be shown
/// but why it failed; notes go to `err`.
[[nodiscard]] cli::command_result run_viewer(client::port& p, const cli::invocation& inv,
                                             int stop_fd, std::FILE* err);

}  // namespace blixard::shell
