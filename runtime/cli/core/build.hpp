// From a parsed command to the bytes that travel (INTERNAL to the command table). Values of flags
// are checked here, so that a wrong one never reaches a node.
#pragma once

#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/complete.hpp"

namespace blixard::pb {
class VmItems;
}

namespace blixard::cli::build {

using result = tl::expected<request, error>;

/// `vm show`, which `wait vm` asks again and again.
result vm_show(const invocation& i, const request_context& c);

/// The disks that no VM has, from behind `after` on: the third part of `disk list`.
result list_detached_disks(const invocation& list, std::string_view after,
                           const request_context& c);

/// True where the command asks for a change, so that an unknown outcome matters; false for reads
/// and for commands of the shell itself.
[[nodiscard]] bool changes_state(const invocation& i);

/// Takes out of an answer to `list` (`vm list`) what its flags leave out: a leader of the first
/// release does not look at them.
void drop_unlisted(const invocation& list, pb::VmItems& items);

/// The names that the node knows of what is to be completed: vm, node or key.
request live_names(const completion& wanted, std::uint32_t timeout_ms);
/// With completes::listed: `GROUP list` from the first name on that begins with the word.
invocation list_of(const completion& wanted);
/// `cluster status` as the node that is asked sees it, for the prompt.
request local_status(std::uint32_t timeout_ms);
/// The same of `whoami`.
request local_whoami(std::uint32_t timeout_ms);

}  // namespace blixard::cli::build
