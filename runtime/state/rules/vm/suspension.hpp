// Suspended VMs: stopped VMs whose node keeps their memory in a file
// (apps/manual/how-to/suspend.md).
//
//              vm suspend, or host shutdown                  vm resume, or the host is back
//   running ─────────► SAVING ─────────► SAVED ─────────► LOADING ─────────► running
//      ▲                 │ NOT_SAVED       ▲                 │ NOT_LOADED
//      └─────────────────┘                 └─────────────────┘ (if a user suspended the VM)
//
// Vm.suspension binds the VM to its saved memory: the VM does not migrate, it waits if its node is
// down, and its virtual hardware and disks cannot change. The field does not decide whether the
// saved memory may be resumed. A host can save memory while there is no leader, so the node
// validates the file itself (can_resume_from() in messages/domain/vm_suspension.hpp), and the
// cluster discards saved memory by incrementing Vm.restarts. The node's reports are authoritative
// for the file. Every loss of saved memory records an event.
#pragma once

#include <cstdint>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Executes `vm suspend`, and the other allowed actions for a VM with saved memory. Returns null if
/// the action is fully handled and `answer` is set. Otherwise returns the VM on which the caller
/// continues the action; if its memory was discarded, that change is not stored yet.
[[nodiscard]] vm_ptr apply_action_to_saved_memory(const command_context& w, const vm_ptr& vm,
                                                  const pb::VmAction& action, pb::Answer& answer);

/// Returns the VM updated with the node's report about its saved memory, or `vm` itself if nothing
/// changed. The result is not stored yet. If it has a new generation, its desired state has changed
/// and the rest of the report is stale.
[[nodiscard]] vm_ptr with_memory_report(const command_context& w, const vm_ptr& vm,
                                        const pb::VmReport::One& report);

/// Returns the updated record of a VM with saved memory whose node was declared down. The VM stays
/// assigned to that node.
[[nodiscard]] pb::Vm waiting_with_memory(const command_context& w, pb::Vm vm);

/// Drops the VM's saved memory, if it has any, and records the loss in its history.
void lose_memory(pb::Vm& vm, const moment& now, const describe::reason& cause = {});

/// Describes the saving or loading of a VM's memory as a task. The task has an id only if a command
/// started it.
[[nodiscard]] pb::Task suspension_task_of(const pb::Vm& vm);

/// Refuses to delete a suspended VM whose guest would have been shut down first if it ran.
void refuse_to_discard_caches(const pb::Vm& vm, pb::Answer& answer);

}  // namespace blixard::state
