// Identifies incoming VMs: those that a node has to prepare for while they still run on another
// node.
#pragma once

#include "messages/domain/vm_replicas.hpp"

namespace blixard {

/// Returns true if the VM will migrate live to `node` as soon as its disks are there.
[[nodiscard]] inline bool is_migrating_to(const pb::Vm& vm, node_id node) noexcept {
  return may_be_handed_over(vm) && vm.move_to() == node.value();
}

}  // namespace blixard
