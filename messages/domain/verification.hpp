// Helpers for replica verification (`disk verify`), which compares the replicas of a VM's disks.
#pragma once

#include <algorithm>
#include <cstdint>
#include <set>

#include "messages/domain/idle_disks.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Returns true if the replicas can be compared, either now or as soon as the VM has started or
/// stopped and another replica is in sync.
[[nodiscard]] inline bool can_be_verified(const pb::Vm& vm, std::uint32_t level) noexcept {
  const bool is_wanted = vm.desired() == pb::DESIRED_RUNNING || vm.desired() == pb::DESIRED_PAUSED;
  const bool is_idle = level >= stored_checksums_level && vm.desired() == pb::DESIRED_STOPPED &&
                       can_copy_disks(vm, level) &&
                       std::ranges::none_of(vm.disks(), &pb::Disk::has_rollback);
  // A single replica is checked against its checksums, or for the damage that a copy has found.
  const bool has_evidence = vm.spec().tracks_changes() ||
                            (is_idle && std::ranges::any_of(vm.disks(), &pb::Disk::differs));
  const int needed = level >= evidence_level && has_evidence ? 1 : 2;
  return (is_wanted || is_idle) && can_be_replicated(vm) && vm.disks(0).copies_size() >= needed;
}

[[nodiscard]] inline bool was_compared(const pb::Verified& found, std::uint64_t node) noexcept {
  return node == found.node() || std::ranges::any_of(found.copies(), [node](const auto& c) {
           return c.node() == node && c.earlier_ms() == 0;
         });
}

[[nodiscard]] inline bool is_flawed(const pb::Verified::Copy& copy) noexcept {
  return copy.differing() != 0 || copy.unreadable() != 0;
}

/// Returns true if the verification found a problem and did not repair it.
[[nodiscard]] inline bool needs_attention(const pb::Verified& found) noexcept {
  return found.unreadable() + found.judged().lost() != 0 ||
         std::ranges::any_of(found.copies(),
                             [](const auto& c) { return is_flawed(c) && !c.repaired(); });
}

/// Like the above, but only for replicas that the disk still has. Problems in dropped replicas no
/// longer matter.
[[nodiscard]] inline bool needs_attention(const pb::Verified& found, const pb::Disk& disk) {
  const auto is_left = [&](std::uint64_t node) {
    return replica_on(disk.copies(), node_id{node}) != nullptr;
  };
  if (std::ranges::find(found.disks(), disk.id()) == found.disks().end()) return false;
  if (found.unreadable() != 0 && is_left(found.node())) return true;
  const auto left = std::ranges::count_if(found.copies(), is_left, &pb::Verified::Copy::node) +
                    (is_left(found.node()) ? 1 : 0);
  return std::ranges::any_of(found.copies(), [&](const pb::Verified::Copy& c) {
    return !c.repaired() && is_left(c.node()) &&
           (c.unreadable() != 0 || (c.differing() != 0 && left > 1));
  });
}
[[nodiscard]] inline bool needs_attention(const pb::Vm& vm) {
  return std::ranges::any_of(
      vm.disks(), [&](const pb::Disk& disk) { return needs_attention(vm.verified(), disk); });
}

/// Returns true if a verification has found a difference after the log index `index`.
[[nodiscard]] inline bool has_differed_since(const pb::Vm& vm, std::uint64_t index) {
  return std::ranges::any_of(vm.disks(),
                             [index](const pb::Disk& d) { return d.differed_index() > index; });
}

/// Like needs_attention(), but also for disks that were verified while another VM had them.
[[nodiscard]] inline bool has_unrepaired_difference(const pb::Vm& vm) {
  return needs_attention(vm) || std::ranges::any_of(vm.disks(), [&vm](const pb::Disk& d) {
           return d.differs() && d.copies_size() > 1 &&
                  std::ranges::count(vm.verified().disks(), d.id()) == 0;
         });
}

/// Also includes the damage that a copy has found.
[[nodiscard]] inline bool has_known_damage(const pb::Vm& vm) {
  return has_unrepaired_difference(vm) || std::ranges::any_of(vm.disks(), [](const pb::Disk& d) {
           return d.differs() && !d.differences().empty();
         });
}

/// Returns pb::Disk.Copy.sources. Where earlier releases have left that empty, only a VM's first
/// replicas, which are placed in its first generations, are known to be copies of the same data.
[[nodiscard]] inline std::set<std::uint64_t> sources_of(const pb::Disk& disk,
                                                        const pb::Disk::Copy& c) {
  constexpr std::uint64_t first_generations = 2;
  std::set<std::uint64_t> out{c.sources().begin(), c.sources().end()};
  if (out.empty() && c.placed() > first_generations)
    for (const auto& other : disk.copies()) out.insert(other.node());
  out.insert(c.node());
  return out;
}

/// Returns true if there are at least two other replicas and they all differ in the same way from
/// the one that the VM ran on.
[[nodiscard]] inline bool is_outvoted(const pb::Verified& found) noexcept {
  return found.copies_size() > 1 &&
         std::ranges::all_of(found.copies(), [&](const pb::Verified::Copy& c) {
           return (c.earlier_ms() == 0 || c.earlier_node() == found.node()) && c.differing() != 0 &&
                  c.damaged() == 0 && c.differing() == found.copies(0).differing() &&
                  c.first_block() == found.copies(0).first_block();
         });
}

/// Returns true if the last verification could not read the node's replica, or found that it is
/// damaged or that it alone differs, and nothing has repaired it since.
[[nodiscard]] inline bool is_known_to_be_flawed(const pb::Vm& vm, std::uint64_t node) {
  const auto& found = vm.verified();
  if (!needs_attention(vm)) return false;
  const bool has_majority = !std::ranges::all_of(found.copies(), is_flawed);
  const auto shows_flaw = [&](const pb::Verified::Copy& c) {
    if (c.repaired()) return false;
    if (node == (c.earlier_ms() != 0 ? c.earlier_node() : found.node())) return c.intact() != 0;
    return c.node() == node && (c.unreadable() != 0 || c.damaged() != 0 ||
                                (c.differing() > c.intact() && has_majority));
  };
  return std::ranges::any_of(found.copies(), shows_flaw) ||
         (node == found.node() && (found.unreadable() != 0 || is_outvoted(found)));
}

[[nodiscard]] inline bool has_repaired_damage(const pb::Verified& found) noexcept {
  return found.rewritten() != 0 || std::ranges::any_of(found.copies(), [](const auto& c) {
           return c.repaired() && c.damaged() + c.intact() + c.unreadable() != 0;
         });
}

}  // namespace blixard
