// Detects host configuration that conflicts with VM networking: programs that listen on published
// ports, routes that overlap a VM subnet, and sysctls. Conflicts are reported, never fixed. Host
// firewalls are checked in firewalls.hpp.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "runtime/network/plan/desired_state.hpp"
#include "runtime/network/plan/host_routes.hpp"

namespace blixard::network {

/// Returns the ports in `wanted` on which a host program listens, each with the program's name.
[[nodiscard]] std::map<host_port, std::string> taken_ports(const std::set<host_port>& wanted);

/// Returns the host ports that should be forwarded to VMs.
[[nodiscard]] std::set<host_port> wanted_ports(const desired_state& all, node_id self);

/// Returns the ports that a VM on this node forwards from 127.0.0.1 and that another VM publishes.
/// A node in a private namespace cannot distinguish the two cases, so the published port wins.
[[nodiscard]] std::set<std::uint16_t> hidden_ports(const desired_state& all, node_id self);

/// Returns the interfaces that have a default route.
[[nodiscard]] std::set<std::string> default_route_links(const host_routes& routes);
/// Returns one message for each sysctl that disconnects VMs and that the node must not change.
[[nodiscard]] std::vector<std::string> conflicting_settings(const host_routes& routes);

/// Returns the networks whose subnet conflicts with a host route, each with a message. A route
/// conflicts if it is as specific as the subnet or more so, because our routes would then divert
/// its traffic. If the default network conflicts, all routed networks are unavailable, because the
/// nodes have their addresses in it.
[[nodiscard]] std::map<std::string, std::string> conflicting_networks(
    const std::vector<std::shared_ptr<const pb::Network>>& networks, const host_routes& routes);

/// Returns the bridges to which VMs on this host are attached.
[[nodiscard]] std::set<std::string> wanted_bridges(const desired_state& all, node_id self);
/// Returns the MTU of each bridge in `wanted` that exists.
[[nodiscard]] std::map<std::string, std::uint32_t> bridge_mtus(const std::set<std::string>& wanted);

}  // namespace blixard::network
