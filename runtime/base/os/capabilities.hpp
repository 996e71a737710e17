// Checks, passes on and drops Linux capabilities. A service that runs as an unprivileged user is
// granted individual capabilities (AmbientCapabilities= in systemd). Every program that it starts,
// including VMs, inherits them unless they are dropped first.
#pragma once

namespace blixard {

/// Returns true if this thread may change network interfaces, routes and filters (CAP_NET_ADMIN).
[[nodiscard]] bool may_manage_network();

/// Makes programs that this thread starts inherit the capabilities needed to manage a network in
/// the thread's own namespace. Returns false if the thread lacks one of them.
[[nodiscard]] bool pass_on_network_capabilities();

/// Permanently drops all capabilities of this thread and of everything it starts afterwards. Does
/// nothing for root.
void drop_capabilities();

}  // namespace blixard
