// What of root's rights this process has: a service that runs as its own user is given single ones
// (systemd: AmbientCapabilities=), which all programs that it starts inherit, VMs too, unless they
// are given up first.
#pragma once

namespace blixard {

/// Whether this thread may change links, routes and filters (CAP_NET_ADMIN), as root may.
[[nodiscard]] bool may_manage_network();

/// Programs that this thread starts have what it needs for a network: in a namespace that is its
/// own. False: it has not.
[[nodiscard]] bool pass_on_network_permissions();

/// Without them for good: this thread and all that it starts from now on. Root keeps its own.
void give_up_capabilities();

}  // namespace blixard
