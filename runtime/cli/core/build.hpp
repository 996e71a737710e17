// Builds encoded requests from parsed commands (INTERNAL to the command table). Flag values are
// validated here, so that an invalid value never reaches a node.
#pragma once

#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/complete.hpp"

namespace blixard::pb {
class VmItems;
}

namespace blixard::cli::build {

using result = tl::expected<request, error>;

/// Builds the `vm show` request, which `wait vm` polls.
result vm_show(const invocation& i, const request_context& c);

/// Requests the page of unattached disks that follows `after`. This is the third phase of `disk
/// list`.
result list_detached_disks(const invocation& list, std::string_view after,
                           const request_context& c);

/// Returns true if the command changes state, so that an unknown outcome matters. Returns false for
/// reads and for the shell's built-in commands.
[[nodiscard]] bool changes_state(const invocation& i);

/// Requests completion candidates from a node: VM names, node names or keys.
request live_names(const completion& wanted, std::uint32_t timeout_ms);
/// Returns the `GROUP list` command for completes::listed. The list starts at the first name that
/// begins with the typed word.
invocation list_of(const completion& wanted);
/// Requests `cluster status` from the connected node's local state, for the prompt.
request local_status(std::uint32_t timeout_ms);
/// Requests `whoami` from the connected node's local state, for the prompt.
request local_whoami(std::uint32_t timeout_ms);

}  // namespace blixard::cli::build
