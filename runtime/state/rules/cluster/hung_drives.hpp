// Decides when the VMs of a node with a hung drive, or a failing link, should fail over.
//
// A node with a hung drive still renews its lease, so a stall restarts no VM. But it can start
// nothing, and guests with disks on that drive are stuck. After a minute the leader stops renewing
// that lease, provided that this helps: freezing VMs that cannot start elsewhere would only do
// harm. The leader decides, because the node's own copy of the state is out of date.
//
// The same holds for a node whose bad link would cost a VM its last other replica
// (runtime/consensus/member/host_reports.hpp).
#pragma once

#include <vector>

#include "runtime/state/core/condition.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::state {

/// Returns such nodes, if a majority can commit without them and at least one of
/// their VMs would start elsewhere. O(nodes), and a placement for each VM of such a node.
[[nodiscard]] std::vector<node_id> nodes_to_fail_over(const machine& m,
                                                      const node_observer& observer);

/// Returns the nodes with slow drives, which would learn late that they must start a VM. Returns
/// none if most nodes are slow, so that VMs still spread over them.
[[nodiscard]] std::vector<std::uint64_t> nodes_to_avoid(const inventory& in,
                                                        const node_observer& observer);

}  // namespace blixard::state
