// `vm exec` ends as its command did: what that adds to the text and the exit code of a result.
#pragma once

#include <string>

#include "runtime/cli/core/format.hpp"

namespace blixard::cli {

/// What goes to stderr beside render_text(): bytes of a guest, not fit for a terminal.
[[nodiscard]] std::string errors_of_guest(const command_result& r);
/// Of `ctl`: that of the guest's command where one has run, else ctl_exit_code().
[[nodiscard]] int exit_code_of(const command_result& r);

}  // namespace blixard::cli
