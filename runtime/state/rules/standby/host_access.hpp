// Whoever can write to a target chooses the settings of the VMs in its backups. A VM from another
// cluster's copy therefore stays stopped if it would reach beyond its own disks and the cluster's
// networks, until an admin of all tenants accepts that (pb::Vm.unaccepted).
#pragma once

#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Marks the restored VM if necessary, and then adds a warning to `answer`. A LAN that the policy
/// maps to is accepted already.
void hold_until_accepted(const command_context& w, const pb::BackupReturn& request, pb::Vm& vm,
                         pb::Answer& answer);

/// Returns the VM on which the action goes on. Returns null and sets the error in `answer` for a
/// start without acceptance.
[[nodiscard]] vm_ptr accept_host_access(const command_context& w, const vm_ptr& vm,
                                        const pb::VmAction& action, pb::Answer& answer);
void authorize_vm_action(const machine::tables& t, const pb::Command& c, permission_check& j);

/// Returns text such as "--kernel, --network lan".
[[nodiscard]] std::string unaccepted_text(const pb::Vm& vm);

}  // namespace blixard::state
