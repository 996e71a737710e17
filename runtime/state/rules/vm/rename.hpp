// `vm rename`. Nodes, snapshots and files know a VM by its ids, so a running guest is not affected.
// What refers to the VM by name is changed with it: start orders, policies and disks that are being
// attached.
#pragma once

#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

void rename_vm(const command_context& w, const pb::VmRename& request, pb::Answer& answer);

/// Renames a VM that has neither a node nor files, so that its phase and tasks do not matter.
/// Returns false and sets the error in `answer` if the name cannot be used.
[[nodiscard]] bool rename_former_vm(const command_context& w, const pb::Vm& old,
                                    const std::string& name, pb::Answer& answer);

/// Sets the name, and remembers the one under which the VM's backups are stored.
void change_name(const command_context& w, pb::Vm& vm, const std::string& name);

}  // namespace blixard::state
