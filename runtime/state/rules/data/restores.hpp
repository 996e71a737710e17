// Creates a VM from a backup that a node has fetched from its target, either as a restore or for a
// restore test. With `backup restore --replace`, an existing VM is rolled back to the backup
// instead. From adoption_level on, only tests and the requests of released clients may still take
// this way through a temporary image; all others take that of restored_disks.hpp.
//
//   task ─► BackupReturn: stores the image and the VM, or neither ─► the task is done
//              └─ for a test, the task continues ─► BackupTested ─► task ends, VM is deleted
//
// A test VM (pb::Vm.test) exists as long as its task. However the task ends (a verdict, `task
// cancel`, or the failure of its node), the same entry deletes the VM, its disks and its image. No
// node or leader has to remember to clean up.
//
// Anyone who can write to a target controls the contents of a backup. A restore therefore requires
// the same permissions as `vm create`. A scheduled test runs without a user, so the test VM
// inherits nothing from the backup that gives access to the host or to another VM.
#pragma once

#include <cstdint>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

void authorize_backup_restore(const machine::tables& t, const pb::Command& c, permission_check& j);
void restore_backup_as_vm(const command_context& w, const pb::BackupReturn& request,
                          pb::Answer& answer);
void apply_test_report(const command_context& w, const pb::BackupTested& report,
                       pb::Answer& answer);

/// Returns false and sets the error in `answer` unless the VM can get the image's disks. With
/// `accept_loss`, gives up its lost disks in `vm`.
[[nodiscard]] bool check_replacement(const command_context& w,
                                     const pb::BackupReturn::Replacement& wanted, pb::Vm& vm,
                                     const pb::Image& image, pb::Answer& answer);
/// Returns false and copies the error to `outer` if a nested command has failed.
[[nodiscard]] bool nested_succeeded(const pb::Answer& nested, pb::Answer& outer);

/// Returns true if `create` is for the VM of a restore test that is in progress. Otherwise sets the
/// error in `answer`.
[[nodiscard]] bool check_test_is_running(const command_context& w, const pb::VmCreate& create,
                                         pb::Answer& answer);
/// Returns false and sets the error in `answer` if the VM is a test VM, which cannot be changed.
[[nodiscard]] bool check_not_test_vm(const pb::Vm& vm, pb::Answer& answer);
/// Deletes the test VM and the image of a task that has ended.
void clear_test(const command_context& w, const pb::Task& task);

}  // namespace blixard::state
