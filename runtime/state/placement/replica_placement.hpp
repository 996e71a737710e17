// Chooses the nodes for the replicas of a VM's disks, and the target of a migration.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/placement/placement.hpp"

namespace blixard::state {

/// Selects nodes. An empty function selects none.
using node_test = std::function<bool(node_id)>;

/// Chooses the node for an additional replica, or returns 0. The node must have space for the
/// disks, and no set-aside files of them. It prefers a node where the VM could start, then one
/// where only other VMs are in the way, then a zone (label `zone`) without a replica, then the
/// largest share of free disk space. In a large cluster, only a sample of the nodes is considered.
[[nodiscard]] node_id node_for_replica(const inventory& in, const pb::Vm& vm,
                                       const node_test& is_excluded = {});

/// Adds replicas until the VM has the configured number or no suitable node is left. New replicas
/// are out of date until they are resynchronised.
void add_replicas(const inventory& in, pb::Vm& vm, std::int64_t now_ms);

/// Returns true if new replicas can be resynchronised: the VM's guard runs, or its disks are idle.
[[nodiscard]] bool replicas_can_change(const pb::Vm& vm, std::uint32_t level) noexcept;

/// Returns locations_of() without the damaged replicas, if the VM fits on one of the others.
[[nodiscard]] std::vector<std::uint64_t> preferred_locations(const inventory& in, const pb::Vm& vm,
                                                             plan_options options);

/// When a replica is given up and replaced.
struct patience {
  std::int64_t now_ms = 0;
  std::int64_t timeout_ms = INT64_MAX;  // for an unavailable pool or a failing resynchronisation
  node_test is_long_down = {};
};

/// Returns true if the replica on the VM's migration target cannot be resynchronised in time.
[[nodiscard]] bool has_stuck_target(const inventory& in, const pb::Vm& vm, const patience& limits);

/// Returns the change that brings the VM's disks closer to their number of replicas. Replicas that
/// are given up, or whose nodes are draining or removed, do not count. Such a replica, or a
/// misplaced one, is removed once enough others are usable. One on a node that has left is removed
/// without waiting. None is removed while it may hold the only good version of a block.
[[nodiscard]] std::optional<pb::CopyPlace> replica_count_change(const inventory& in,
                                                                const pb::Vm& vm,
                                                                const patience& limits);

/// Returns replica_count_change(), if some node could resynchronise a new replica now.
[[nodiscard]] std::optional<pb::CopyPlace> replicas_wanted(const inventory& in, const pb::Vm& vm,
                                                           const patience& limits);

/// Returns what the leader should propose for a wanted change. Nothing notices when an idle file is
/// lost or shortened. So before a replica is removed, another node must check its own files.
/// Unless a new replica has just read the disk, a verification must do that too.
[[nodiscard]] std::optional<pb::CopyPlace> with_check_first(const inventory& in, const pb::Vm& vm,
                                                            std::optional<pb::CopyPlace> wanted);

/// Returns a request for an extra replica on a node where the VM could start, if one of its
/// replicas is misplaced: on a node where the VM could not. For a stopped VM, other VMs do not
/// count.
[[nodiscard]] std::optional<pb::CopyPlace> replica_relocation(const inventory& in,
                                                              const pb::Vm& vm);
/// Chooses the node for the files of a VM that has no replicas: one where it could start, or else
/// one with room for its disks. Takes `preferred` among equals. Returns 0 if there is none.
[[nodiscard]] node_id node_for_first_replica(const inventory& in, const pb::Vm& vm,
                                             node_id preferred, bool counts_trash = false);
[[nodiscard]] bool has_room_for_replica(const inventory& in, const pb::Vm& vm, node_id node);
[[nodiscard]] bool could_fail_over_to(const inventory& in, const pb::Vm& vm, node_id node);
/// Returns true if the node has room for a new replica, and the VM could fail over to it.
[[nodiscard]] bool suits_replica(const inventory& in, const pb::Vm& vm, node_id node);
/// Returns true if the VM has exactly its replicas, all of them in sync and none about to move.
[[nodiscard]] bool has_settled_replicas(const inventory& in, const pb::Vm& vm);
/// Adds a replica on `to`, which replaces the one on `from` once it is in sync.
[[nodiscard]] bool begin_replica_move(const inventory& in, pb::Vm& vm, node_id from, node_id to,
                                      std::int64_t now_ms);
/// Returns true if a live move (live_move.hpp) has yet to replace the replica on the node.
[[nodiscard]] bool awaits_live_move(const pb::Vm& vm, node_id node) noexcept;
/// Returns true if the node has yet to delete a former replica of the VM. A new replica would reuse
/// those files, and so stay in their pool.
[[nodiscard]] bool has_old_files(const pb::Node& node, const pb::Vm& vm);
/// Returns true if the VM has more replicas than it is configured with.
[[nodiscard]] bool has_extra_replica(const pb::Vm& vm) noexcept;

/// Returns a node that has a replica but could not run the VM even if it were empty, or 0.
[[nodiscard]] node_id node_without_failover(const inventory& in, const pb::Vm& vm);
/// Fills in pb::Vm.misplaced for a response.
void show_misplaced_replicas(const inventory& in, pb::Vm& vm);
/// Returns true if show_removed_replicas() or show_pool_move() has anything to add.
[[nodiscard]] bool has_replica_to_explain(const inventory& in, const pb::Vm& vm);
/// These fill in pb::Disk.Copy.removed and usability for a response.
void show_removed_replicas(const inventory& in, pb::Disk& disk);
void show_removed_replicas(const inventory& in, pb::Vm& vm);

/// Returns true if `vm explain` should show where the VM could migrate to, as for a VM on a
/// draining node. Otherwise it shows where the VM would be placed now.
[[nodiscard]] bool explains_migration(const inventory& in, const pb::Vm& vm,
                                      const pb::VmExplain& q);

/// Chooses a migration target. It prefers a node to which the VM can migrate live, then a node that
/// has an in-sync replica and accepts VMs; in a drain that keeps the replicas, it considers no
/// other. `options` limits what the decision lists.
[[nodiscard]] pb::Decision choose_migration_target(const inventory& in, const pb::Vm& vm,
                                                   plan_options options);

}  // namespace blixard::state
