// `vm exec` passes on the stderr and the exit code of the command that ran in the guest. These
// functions extract both from a result.
#pragma once

#include <string>

#include "runtime/cli/core/format.hpp"

namespace blixard::cli {

/// Returns the guest command's stderr, to be printed in addition to render_text(). The bytes come
/// from the guest and are not sanitised for a terminal.
[[nodiscard]] std::string guest_stderr_text(const command_result& r);
/// Returns the exit code for `ctl`: the guest command's exit code if a command ran, otherwise
/// ctl_exit_code().
[[nodiscard]] int exit_code_of(const command_result& r);

}  // namespace blixard::cli
