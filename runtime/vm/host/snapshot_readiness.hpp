// Checks whether a snapshot or backup of a VM can be taken. Used by the supervisor, and by nodes
// that copy a stopped VM's disks directly. Error messages are written to follow the VM's name.
#pragma once

#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/vm/host/disks.hpp"

namespace blixard::vm {

/// Returns true if the VM is stopped and should stay so. Every in-sync replica then has all its
/// writes.
[[nodiscard]] inline bool is_at_rest(const pb::Vm& vm) noexcept {
  return vm.desired() == pb::DESIRED_STOPPED && vm.phase() == pb::PHASE_STOPPED;
}

/// Checks that the VM's disks support snapshots. Errors: invalid_state, unsupported.
[[nodiscard]] tl::expected<void, error> check_disks_support_snapshots(const pb::Vm& vm);

/// Checks the stamps of the VM's files on this node, as a start would
/// (runtime/disks/replication/README.md). Errors: invalid_state.
[[nodiscard]] tl::expected<void, error> check_stamps(const pb::Vm& vm, const vm_files& files,
                                                     const std::string& data_dir, node_id here);

}  // namespace blixard::vm
