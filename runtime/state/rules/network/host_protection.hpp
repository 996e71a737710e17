// What a guest on a routed network may not reach, because it would have its host's access there.
//
// Each node reports its host's addresses and NFS servers (pb::HostAddresses). A guest's own host
// blocks new connections to the addresses of all hosts, except for DHCP, DNS, ping and published
// ports, and to the ports of its own NFS servers. It also translates source ports below 1024. A
// rule with `host_access` lifts all three. The firewall and its explanation share these functions.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/ip_address.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::state {

/// Returns all known addresses of the hosts, including those in `usual`, the default network. The
/// networks' gateways are not among them.
[[nodiscard]] std::map<ip_address, node_id> all_host_addresses(const inventory& in,
                                                               const pb::Network& usual);
/// Returns the addresses and ports of the NFS servers whose exports the node's host has mounted.
[[nodiscard]] std::set<std::pair<ip_address, std::uint32_t>> nfs_ports_of(const inventory& in,
                                                                          node_id node);

}  // namespace blixard::state
