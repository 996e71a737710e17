// Generates the nftables table for VMs on LANs, where the host only bridges their frames. Pure.
//
// guests     Anti-spoofing. Every VM must send from its own MAC address. A VM with an assigned
//            address or a firewall also has a chain of its own, `guard_TAP`.
// here       Keeps VLAN traffic away from the host, which would respond on all of its addresses.
// from_guest, to_guest
//            The firewall, for VMs on networks that have one. It drops what the routed firewall
//            (filter.cpp) rejects, because a bridge cannot reject a frame that it forwards.
//
// A peer VM is recognised by its MAC address on the same segment, and otherwise by its assigned
// addresses. Only the firewall needs connection tracking, which the kernel then does on all
// bridges.
#pragma once

#include <set>
#include <string>

#include "runtime/network/plan/desired_state.hpp"
#include "runtime/network/plan/vm_selectors.hpp"

namespace blixard::network {

/// A table that only a kernel with connection tracking on bridges accepts. For `nft -c`.
inline constexpr const char* bridge_firewall_probe = R"(table bridge blixard_try {
  chain c { type filter hook forward priority 0; ct state established accept; }
}
)";

/// Returns true if the NIC must stay disconnected while the table is missing.
[[nodiscard]] bool is_guarded(const pb::Nic& nic, const pb::Network& lan);

/// Returns input for `nft -f`, or an empty string if no VM on this host is on a LAN. `on_vlans`
/// lists the ports of the node's VLAN bridges. `sets` receives the sets that planner.hpp fills.
[[nodiscard]] std::string bridge_filter_for(const desired_state& all, const host& here,
                                            const std::set<std::string>& on_vlans, vm_sets& sets);
/// Adds the NIC to those sets (1), or removes it (-1).
void count_on_bridge(const pb::Vm& vm, const pb::Nic& nic, vm_sets& sets, int by);

}  // namespace blixard::network
