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
/// A VM that was suspended for a host shutdown is not idle: its node resumes it without a command.
[[nodiscard]] inline bool has_idle_disks(const pb::Vm& vm) noexcept {
  const bool has_ended = vm.phase() == pb::PHASE_STOPPED && vm.desired() == pb::DESIRED_STOPPED;
  return (has_ended || vm.phase() == pb::PHASE_PENDING) && can_copy_disks(vm);
}

}  // namespace blixard
