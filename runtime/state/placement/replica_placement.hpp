// Chooses the nodes for the replicas of a VM's disks, and the target of a migration.
#pragma once

#include <cstdint>
#include <optional>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/placement/placement.hpp"

namespace blixard::state {

/// Chooses the node for an additional replica, or returns 0. The node must be able to run the VM
/// and have space for its disks. It prefers a zone (label `zone`) without a replica, then the
/// largest share of free disk space. Nodes with set-aside files of that disk are excluded. In a
/// large cluster, only a sample of the nodes is considered.
[[nodiscard]] node_id node_for_replica(const inventory& in, const pb::Vm& vm);

/// Adds replicas until the VM has the configured number or no suitable node is left. New replicas
/// are out of date until they are resynchronised.
void add_replicas(const inventory& in, pb::Vm& vm, std::int64_t now_ms);

/// Returns true if the VM is running or paused, so that its guard can add and remove replicas.
[[nodiscard]] bool replicas_can_change(const pb::Vm& vm, std::uint32_t level) noexcept;

/// Returns the replica change that the leader should propose for the VM:
/// - add a replica if there are too few, not counting those on draining nodes;
/// - replace a replica that has been out of date for `timeout_ms`, or whose node has left;
/// - remove a replica if there are too many, as after a migration.
///
/// Returns nullopt if no change is needed or no suitable node is left.
[[nodiscard]] std::optional<pb::CopyPlace> replicas_wanted(const inventory& in, const pb::Vm& vm,
                                                           std::int64_t now_ms,
                                                           std::int64_t timeout_ms);

/// Returns true if `vm explain` should show where the VM could migrate to, as for a VM on a
/// draining node. Otherwise it shows where the VM would be placed now.
[[nodiscard]] bool explains_migration(const inventory& in, const pb::Vm& vm,
                                      const pb::VmExplain& q);

/// Chooses a migration target. It prefers a node to which the VM can migrate live, then a node that
/// has an in-sync replica and accepts VMs. `options` limits what the decision lists.
[[nodiscard]] pb::Decision choose_migration_target(const inventory& in, const pb::Vm& vm,
                                                   plan_options options);

}  // namespace blixard::state
