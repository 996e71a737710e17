// Asks for a guest's password, so that it appears neither in the process list nor in a history.
// Only its hash leaves the client.
#pragma once

#include "runtime/cli/core/commands.hpp"

namespace blixard::shell {

/// Replaces --password with --password-hash and the hash of what the user types twice. Leaves the
/// command unchanged if it has both flags or standard input is not a terminal; building its request
/// then fails. Errors: invalid_argument, and cancelled after Ctrl-C.
[[nodiscard]] tl::expected<void, error> resolve_password(cli::invocation& inv);

}  // namespace blixard::shell
