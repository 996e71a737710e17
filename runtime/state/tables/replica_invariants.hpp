// What must hold for replicas after every log entry. Test builds check it for the VMs and disks
// that the entry has changed, and stop if it does not.
//
// - A disk has at most one replica per node, and is never left with only out-of-date ones.
// - All disks of a VM have their replicas on the same nodes and in the same states.
// - The command has done no more than its rule declares (replica_effect).
// - No replica was added or dropped past the gate (core/replica_gate.hpp).
#pragma once

#include <string>

#include "runtime/state/tables/fleet.hpp"

namespace blixard::state {

/// Describes the first violation, or returns an empty string. `in` is from before the entry. A VM
/// that did not exist, or no longer does, is empty.
[[nodiscard]] std::string broken_replica_invariant(const inventory& in, const pb::Vm& before,
                                                   const pb::Vm& after, replica_effect declared);
[[nodiscard]] std::string broken_replica_invariant(const fleet_copy& before, const fleet& after,
                                                   const changes& changed, replica_effect declared);

}  // namespace blixard::state
