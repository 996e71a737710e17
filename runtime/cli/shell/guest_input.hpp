// Connects the standard input of `blixard ctl` to `vm exec`.
//
// The input is read only with --stdin. In a script it may hold the following commands or the items
// of a loop, or be a pipe that never closes.
#pragma once

#include <string>
#include <tl/expected.hpp>

#include "runtime/cli/core/commands.hpp"

namespace blixard::shell {

/// Replaces --stdin with --input and everything that `fd` delivers. Does nothing without --stdin.
/// Errors: too_large, invalid_argument; those of system_error.
[[nodiscard]] tl::expected<void, error> read_guest_input(cli::invocation& inv, int fd);

/// Returns a note if `inv` is a `vm exec` and `fd` holds input that may have been meant for the
/// guest, and otherwise an empty string. Does not read from `fd`.
[[nodiscard]] std::string unread_input_note(const cli::invocation& inv, int fd);

}  // namespace blixard::shell
