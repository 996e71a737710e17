// What a node has to make ready for a VM that is still another node's.
#pragma once

#include "messages/domain/vm_replicas.hpp"

namespace blixard {

/// It moves there with its memory, as soon as its disks are there.
[[nodiscard]] inline bool comes_to(const pb::Vm& vm, node_id node) noexcept {
  return may_be_handed_over(vm) && vm.move_to() == node.value();
}

}  // namespace blixard
