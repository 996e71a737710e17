// A VM's disks are idle while no guest can write to them. Their replicas can then be copied from
// any in-sync replica, like those of a detached disk (runtime/disks/replication/idle_replicas.hpp).
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "messages/domain/levels.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

[[nodiscard]] inline bool awaits_its_image(const pb::Disk& disk) noexcept {
  return !disk.base().empty() && disk.format().empty();
}

/// Returns true if no guest has had the disk, and it has no earlier content to return to.
[[nodiscard]] inline bool is_unwritten(const pb::Disk& disk) noexcept {
  return disk.format().empty() && !disk.has_rollback() && !disk.has_former() && is_unstamped(disk);
}

/// Returns true if the VM's disks can be replicated, and one in-sync replica is as good a source as
/// another. A disk that has yet to be created from its image has no file to copy. If it is
/// unwritten, it just follows the disks that have one.
[[nodiscard]] inline bool can_copy_disks(const pb::Vm& vm, std::uint32_t level) noexcept {
  const auto has_file = [](const pb::Disk& d) { return !d.format().empty(); };
  const bool may_follow = level >= workflows_level && std::ranges::any_of(vm.disks(), has_file);
  return can_be_replicated(vm) && !is_newest_replica_unknown(vm) &&
         std::ranges::all_of(vm.disks(), [may_follow](const pb::Disk& d) {
           return !awaits_its_image(d) || (may_follow && is_unwritten(d));
         });
}

/// Returns true if the VM is stopped, suspended or waiting for a node, and its disks can be copied.
/// A VM that was suspended for a host shutdown is not idle: its node resumes it without a command.
[[nodiscard]] inline bool has_idle_disks(const pb::Vm& vm, std::uint32_t level) noexcept {
  const bool has_ended = vm.phase() == pb::PHASE_STOPPED && vm.desired() == pb::DESIRED_STOPPED;
  return (has_ended || vm.phase() == pb::PHASE_PENDING) && can_copy_disks(vm, level);
}

/// Returns true if nothing but its replica ties the VM to its node.
[[nodiscard]] inline bool can_leave_node(const pb::Vm& vm, std::uint32_t level) noexcept {
  return has_idle_disks(vm, level) && vm.phase() == pb::PHASE_STOPPED && !vm.has_suspension() &&
         vm.move_to() == 0;
}

/// Returns true if the VM is stopped and cannot get a new replica until it starts.
[[nodiscard]] inline bool must_start_to_replicate(const pb::Vm& vm, std::uint32_t level) noexcept {
  return vm.desired() == pb::DESIRED_STOPPED && can_be_replicated(vm) &&
         (level < idle_replicas_level || !can_copy_disks(vm, level));
}

/// Describes what binds the VM to its node, as a phrase that fits "VM db ... node 2". Returns an
/// empty string if `vm migrate` can move it.
[[nodiscard]] inline std::string_view node_binding_text(const pb::Vm& vm,
                                                        std::uint32_t level) noexcept {
  const auto pinned = vm.spec().placement().node();
  if (pinned != 0 && pinned == vm.node()) return "is pinned to";
  if (vm.has_suspension()) return "is suspended, with its memory on";
  if (vm.disks().empty()) return {};
  if (!can_be_replicated(vm)) return "has a disk that can only be on";
  const bool elsewhere = std::ranges::any_of(
      vm.disks(0).copies(), [&](const auto& c) { return c.node() != vm.node() && is_in_sync(c); });
  if (!elsewhere && must_start_to_replicate(vm, level))
    return "is stopped, with all of its disk only on";
  return {};
}

}  // namespace blixard
