// The commands that migrate VMs. migrate_vm() (tables.hpp) starts a migration, for a user or a
// drain.
//
// Applying one step triggers the next, so no coordinator has to drive a migration:
//
//   `vm migrate` ─► in-sync replica on the target (if the VM has a disk)
//                     ├─ live ─► attempts ─► handover (migration_state.hpp)
//                     └─ cold ─► stop requested ─► stopped ─► assigned to the target
//                                (is_leaving)                 (vm_reports.cpp)
//
// A VM whose disk is not replicated is restarted first, because its writes are tracked only when it
// runs with replication. From feature level 2 on, the target reserves capacity for the VM during
// the migration (fleet.cpp).
#pragma once

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Returns the inventory without the capacity that a migration target has reserved for this VM, so
/// that the VM's own reservation does not count against it.
[[nodiscard]] inventory without_reservation_for(const inventory& in, const pb::Vm& vm);

/// Dry run of migrate_vm(): answers with the plan, or with the error that the command would return.
void plan_migration(const machine::tables& t, const pb::VmMove& request, pb::Answer& answer);

/// Restarts the VM on the best other node, as a cold migration.
void restart_on_other_node(const command_context& w, const pb::Vm& vm, pb::Answer& answer);

/// Starts the live migration of a VM whose drive has failed, to a node that has its disks. Without
/// one, the VM is left without a migration, and its guard then ends the guest.
void migrate_from_failed_drive(const command_context& w, pb::Vm& vm);

/// Applies CopiesChange.HAND_OVER: assigns the VM to the target node, or fails the migration if the
/// target is down or cannot take the VM.
void apply_handover(const command_context& w, const pb::Vm& vm, const pb::CopiesChange& change,
                    pb::Answer& answer);

// The next two functions handle a report whose node and generation match the VM's.
/// Applies the first report after a handover, and records the outcome and the downtime.
void apply_arrival_report(const command_context& w, const pb::Vm& vm,
                          const pb::VmReport::One& report);
/// Records the progress or the failure of a live migration attempt.
void apply_attempt_report(const command_context& w, const pb::Vm& vm,
                          const pb::MoveProgress& reported_progress);

}  // namespace blixard::state
