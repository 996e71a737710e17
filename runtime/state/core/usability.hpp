// Answers whether a replica can be used now. Everything that shows, counts or chooses replicas asks
// here.
//
// The stored state "in sync" only says that a replica has every write. It stays so while its node
// is down or its pool is unmounted, because the replica may be the last one and may come back.
#pragma once

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/inventory.hpp"

namespace blixard::state {

using usability = pb::Disk::Usability;

/// Below damage_level, pools and damage are not considered.
[[nodiscard]] usability usability_of(const inventory& in, const pb::Disk& disk,
                                     const pb::Disk::Copy& replica);
/// Returns the worst among the VM's disks. OUT_OF_DATE if the node has no replica.
[[nodiscard]] usability usability_of(const inventory& in, const pb::Vm& vm, node_id node);

/// Returns true if a VM can start from the replica, or a copy can be made of it, if there is no
/// better one.
[[nodiscard]] inline bool is_readable(usability u) noexcept { return u <= pb::Disk::DAMAGED; }
/// Returns true if a VM could start from a replica on another node than `except`.
[[nodiscard]] bool has_readable_replica(const inventory& in, const pb::Vm& vm, node_id except = {});

/// Returns true if the VM's replica on the node is known to be damaged, and another one is usable.
/// Always false below early_repair_level.
[[nodiscard]] bool has_worse_replica(const inventory& in, const pb::Vm& vm, node_id node);
/// Returns true if a migration to the node would give the VM a damaged replica for a sound one.
[[nodiscard]] bool would_migrate_to_damage(const inventory& in, const pb::Vm& vm, node_id to);

/// Call this when the replica on `target` has become in sync. If it has been copied from a damaged
/// one, because no other was usable, it is damaged too.
void inherit_damage(const inventory& in, pb::Disk& disk, node_id source, node_id target);

/// Returns the pool that holds the replica's files, if the node has reported it as unavailable.
[[nodiscard]] const pb::Pool* failed_pool_of(const pb::Node& node, const pb::Disk& disk,
                                             const pb::Disk::Copy& replica);

}  // namespace blixard::state
