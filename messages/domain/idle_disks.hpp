// A VM's disks are idle while no guest can write to them. Their replicas can then be copied from
// any in-sync replica, like those of a detached disk (runtime/disks/replication/idle_replicas.hpp).
#pragma once

#include <algorithm>

#include "messages/domain/newest_replica.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Returns true if the VM's disks can be replicated, and one in-sync replica is as good a source as
/// another. A disk that has yet to be created from its image has no file to copy.
[[nodiscard]] inline bool can_copy_disks(const pb::Vm& vm) noexcept {
  const auto lacks_file = [](const pb::Disk& d) { return !d.base().empty() && d.format().empty(); };
  return can_be_replicated(vm) && !is_newest_replica_unknown(vm) &&
         std::ranges::none_of(vm.disks(), lacks_file);
}

/// Returns true if the VM is stopped, suspended or waiting for a node, and its disks can be copied.
[[nodiscard]] inline bool has_idle_disks(const pb::Vm& vm) noexcept {
  // A node may resume a VM before it reports that, but it opens the disks first.
  const bool has_ended =
      vm.has_suspension() ? !vm.disks_open() : vm.desired() == pb::DESIRED_STOPPED;
  return (vm.phase() == pb::PHASE_PENDING || (vm.phase() == pb::PHASE_STOPPED && has_ended)) &&
         can_copy_disks(vm);
}

}  // namespace blixard
