// Prepares a VM or a disk that a former cluster has left without any replica for its backup
// (messages/domain/saved_state.hpp). Protection does not apply, because no data is left to protect.
// If a host returns after all, its files are kept and reported like those of any lost disk.
//
//   the saved state is newer    the VM keeps its settings, as far as the new hosts allow
//   the backup is newer         the VM gets the backup's name, settings and disks
//   the saved state lacks it    the VM is new, but takes over the disks of these names
//
// A disk that the backup lacks is detached, so that its loss stays a problem. The functions change
// the state even if they fail, and must be tried on a copy first.
#pragma once

#include <string>

#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Sets `vm` to the stopped VM, whose disks have new ids and no replicas. Adds what it loses to the
/// warnings of `answer`. Returns false and sets the error there if that is not possible.
[[nodiscard]] bool prepare_former_vm(const command_context& w, const pb::BackupReturn& request,
                                     pb::Vm& vm, pb::Answer& answer);

/// Gives the stored VM `vm`, whose disks are blank, the backup's name, settings and set of disks.
/// Returns false and sets the error in `answer` if that is not possible.
[[nodiscard]] bool redefine_vm(const command_context& w, const pb::BackupReturn& request,
                               pb::Vm& vm, pb::Answer& answer);

/// Frees the name of a disk that a former cluster has left behind, attached or not. Returns the
/// disk, which has no key if there is no such disk.
pb::NamedDisk take_former_disk(const command_context& w, const std::string& tenant,
                               const std::string& name);

/// Gives the disk a new id and no content.
void blank_disk(const command_context& w, pb::Disk& disk);

}  // namespace blixard::state
