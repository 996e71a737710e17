// Whether a snapshot or a backup can be taken of a VM: what its supervisor asks, and a node that
// copies its disks without one. The message of an error follows the VM's name.
#pragma once

#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/vm/host/disks.hpp"

namespace blixard::vm {

/// It has ended and is to stay so: every good copy of its disks has all that it wrote.
[[nodiscard]] inline bool is_at_rest(const pb::Vm& vm) noexcept {
  return vm.desired() == pb::DESIRED_STOPPED && vm.phase() == pb::PHASE_STOPPED;
}

/// Whether its disks are of a kind that a snapshot includes. Errors: invalid_state, unsupported.
[[nodiscard]] tl::expected<void, error> check_kind_of_disks(const pb::Vm& vm);

/// Whether a start would accept its files on this node, by their stamps
/// (runtime/disks/replication/README.md). Errors: invalid_state.
[[nodiscard]] tl::expected<void, error> check_stamps(const pb::Vm& vm, const vm_files& files,
                                                     const std::string& data_dir, node_id here);

}  // namespace blixard::vm
