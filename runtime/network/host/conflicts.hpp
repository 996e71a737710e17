// What others have on this host that is in the way of the VMs' network: programs on ports that VMs
// publish, and routes to addresses of VMs (firewalls.hpp has more). They are left alone, and named.
#pragma once

#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/network/plan/desired_state.hpp"

namespace blixard::network {

/// Ports of `wanted` on which a program of this host listens, and its name.
[[nodiscard]] std::map<host_port, std::string> taken_ports(const std::set<host_port>& wanted);

/// The ports of this host that are to lead to VMs.
[[nodiscard]] std::set<host_port> wanted_ports(const picture& all, node_id self);

/// Of 127.0.0.1 for a VM of this node, and published by another VM: a node in a namespace of its
/// own cannot tell the two apart, and gives them to the latter.
[[nodiscard]] std::set<std::uint16_t> hidden_ports(const picture& all, node_id self);

/// `ip route`, of all tables: they have the host's own addresses, too. Blocks.
[[nodiscard]] std::string routes_of_host();
/// Those with a default route. `routes`: as routes_of_host().
[[nodiscard]] std::set<std::string> links_to_outside(std::string_view routes);
/// Settings of the kernel that cut VMs off and are not ours to change, a sentence each.
[[nodiscard]] std::vector<std::string> settings_in_the_way(std::string_view routes);

/// Networks of which others have addresses on this host, by a route as narrow as the network or
/// narrower, and a line about each: ours would take them away. Without the default network, where
/// nodes have their addresses, there is none.
[[nodiscard]] std::map<std::string, std::string> networks_of_others(
    const std::vector<std::shared_ptr<const pb::Network>>& networks, std::string_view routes);

/// Bridges that VMs of this host are on.
[[nodiscard]] std::set<std::string> wanted_bridges(const picture& all, node_id self);
/// The MTU of those that are there.
[[nodiscard]] std::map<std::string, std::uint32_t> bridge_mtus(const std::set<std::string>& wanted);

}  // namespace blixard::network
