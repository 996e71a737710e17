// Backups that a node has fetched from their target: they become a VM, for good or for a test.
//
//   task ─► BackupReturn: image and VM, both or neither ─► the task is done
//              └─ of a test: the task goes on ─► BackupTested ─► it ends, and the VM with it
//
// The VM of a test (pb::Vm.test) lives as long as its task. However that ends (a verdict, `task
// cancel`, the death of its node), the same entry deletes the VM, its disks and its image. So no
// node and no leader has to remember anything.
//
// Whoever can write to a target says what is in a backup. A restore takes the rights of `vm
// create`. A test runs in nobody's name at night, so its VM gets nothing from the backup that
// reaches the host or another VM.
#pragma once

#include <cstdint>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

inline constexpr std::uint32_t restores_level = 2;

void needs_to_return(const machine::tables& t, const pb::Command& c, judge& j);
void return_backup(const at_work& w, const pb::BackupReturn& request, pb::Answer& answer);
void hear_of_test(const at_work& w, const pb::BackupTested& updates, pb::Answer& answer);

/// Whether that is the VM of a test that is under way; otherwise the answer says why not.
[[nodiscard]] bool is_of_running_test(const at_work& w, const pb::VmCreate& create,
                                      pb::Answer& answer);
/// Whether it is not the VM of a test, which nobody changes; otherwise the answer says so.
[[nodiscard]] bool is_no_test(const pb::Vm& vm, pb::Answer& answer);
/// That task has ended: what it has made for its test goes.
void clear_test(const at_work& w, const pb::Task& task);

}  // namespace blixard::state
