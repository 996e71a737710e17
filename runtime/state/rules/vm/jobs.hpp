// Jobs: VMs that are deleted automatically (apps/manual/how-to/jobs.md).
//
//   --ttl             the leader proposes the expiry ────┐
//   --on-exit delete  the node reports that it exited ───┴─► same as `vm delete --now`
//
// Both triggers are log entries, and so is a `vm set` that removes the job settings, so every
// member applies them in the same order. Applying an entry never reads a clock. The leader proposes
// the expiry of a TTL (runtime/consensus/controllers/expiry_controller.hpp), and its entry
// identifies the TTL by the log index at which it was set.
//
// Only `vm create` and `vm set` make a VM a job. A VM that is restored from a backup, from the
// trash or with the state of a former cluster loses its job settings.
//
// Each run of a job that exits, or ends because the VM is deleted, records one JOB_ENDED event.
#pragma once

#include <cstdint>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/history.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

[[nodiscard]] tl::expected<void, error> check_job(const pb::VmSpec& spec);

/// Starts a new job's TTL timer, or clears the job settings if the VM is restored from a backup.
/// The VM's spec must already be set.
void begin_job(const pb::VmCreate& create, const moment& now, pb::Vm& vm);
/// Updates Vm.lifetime after `vm set` has changed the spec.
void update_job_lifetime(const pb::VmSet& request, const moment& now, pb::Vm& vm);
/// Removes the job settings from a restored VM, so that it is not deleted automatically.
void clear_job_settings(pb::Vm& vm, const moment& now);

/// Records the end of a job's run, and deletes the VM if it has --on-exit delete. Call it before
/// the rest of the report is applied. Returns true if the stored VM was changed or deleted.
[[nodiscard]] bool apply_job_report(const command_context& w, const pb::Vm& vm,
                                    const pb::VmReport::One& report);
/// Records JOB_ENDED for a job that is being removed from the VM table, unless its node has already
/// reported the end of the run.
void emit_job_deleted(const command_context& w, const pb::Vm& vm);

/// Deletes the VM as `vm delete` does, and records `why` in its history. Defined in vms.cpp.
void delete_vm_with_reason(const command_context& w, const pb::Vm& vm, const pb::VmAction& how,
                           describe::reason::Code why);

}  // namespace blixard::state
