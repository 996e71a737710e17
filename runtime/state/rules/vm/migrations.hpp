// Moves of VMs: the commands. move_vm (tables.hpp) begins one, for a person or for a drain.
//
// Each step follows from the one before when that is applied, so nobody has to see a move through:
//
//   `vm move` ─► a good copy on the target ─┬─ live ─► tries, and a hand-over (migration_state.hpp)
//                (if it has a disk)         └─ cold ─► told to end ─► ended ─► assigned there
//                                                      (is_leaving)            (vm_reports.cpp)
//
// A VM whose disk is on one node is restarted first: without copies nobody remembers what it
// writes. From level 2 on the target keeps room for the VM meanwhile (fleet.cpp).
#pragma once

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// The nodes, without the room that one of them keeps for this VM: that is no obstacle to itself.
[[nodiscard]] inventory without_room_for(const inventory& in, const pb::Vm& vm);

/// What move_vm would do, or its refusal.
void plan_move(const machine::tables& t, const pb::VmMove& request, pb::Answer& answer);

/// A restart on the best other node: a cold move.
void start_elsewhere(const at_work& w, const pb::Vm& vm, pb::Answer& answer);

/// CopiesChange.HAND_OVER
void hand_vm_over(const at_work& w, const pb::Vm& vm, const pb::CopiesChange& change,
                  pb::Answer& answer);

// Of a report that is about the VM's node and generation.
/// The first one after a hand-over.
void hear_of_arrival(const at_work& w, const pb::Vm& vm, const pb::VmReport::One& one);
/// How far a try is, or that it has failed.
void hear_of_try(const at_work& w, const pb::Vm& vm, const pb::MoveProgress& updates);

}  // namespace blixard::state
