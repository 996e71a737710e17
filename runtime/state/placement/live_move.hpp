// Plans `disk move --live`, which changes the pool of a running VM one replica at a time.
//
// `disk move` marks each replica with its old pool, and a new replica is created in the new pool:
//
//   a marked replica on another node ─► add a replica on a spare node ─┐
//   only the VM's own is marked ─► migrate live to an unmarked node ───┴─► a marked one is surplus
//
// The usual rules remove that replica (replica_placement.hpp), once the others are in sync and
// verified. Without a spare node, a move with --in-place reverses the order for three replicas:
//
//   verify ─► remove a marked replica on another node ─► its node deletes the files ─► the usual
//   repair adds a replica there
//
// It removes one only while the two others are usable, and migrates the VM to a rebuilt one before
// the last. Each step follows from the state alone, so the move continues after a failover or
// an election.
#pragma once

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::state {

/// At most one of the nodes is set.
struct live_move_step {
  describe::reason status;  // what the move does or waits for
  node_id new_replica = {};
  node_id migration_target = {};
  node_id rebuilt_replica = {};  // to be removed through the gate (with_check_first())
};

/// Precondition: has_live_move() or moves_in_place().
[[nodiscard]] live_move_step next_live_move_step(const inventory& in, const pb::Vm& vm);

/// Returns why the VM's live move could not finish with the present nodes, or an empty reason.
[[nodiscard]] describe::reason live_move_obstacle(const inventory& in, const pb::Vm& vm);

/// Fills in the fields of pb::LiveMove and pb::PoolMove for a response about a disk of the VM.
void show_pool_move(const inventory& in, const pb::Vm& vm, pb::Disk& disk);

}  // namespace blixard::state
