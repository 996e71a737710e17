// `vm rename`. Nodes, snapshots and files know a VM by its ids, so a running guest is not affected.
// What refers to the VM by name is changed with it: start orders, policies and disks that are being
// attached.
#pragma once

#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

void rename_vm(const command_context& w, const pb::VmRename& request, pb::Answer& answer);

/// Sets the name, and remembers the one under which the VM's backups are stored.
void change_name(const command_context& w, pb::Vm& vm, const std::string& name);

}  // namespace blixard::state
