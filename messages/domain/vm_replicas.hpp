// What a VM as the cluster knows it says about the copies of its disks. All disks of a VM have
// their copies on the same nodes, in the same state.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>

#include "messages/domain/firmware.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Of its own disk, and of those that were attached to it.
[[nodiscard]] inline std::uint64_t disk_bytes_of(const pb::VmSpec& spec) noexcept {
  return spec.disk_bytes() + spec.attached_bytes();
}

/// The VM with what its node gives it: one that has outgrown that goes on as it was
/// (pb::Vm.outgrown).
[[nodiscard]] inline pb::Vm as_it_runs_here(pb::Vm vm) {
  if (!vm.outgrown()) return vm;
  vm.mutable_spec()->set_vcpus(vm.runs_as().vcpus());
  vm.mutable_spec()->set_memory_bytes(vm.runs_as().memory_bytes());
  *vm.mutable_spec()->mutable_ports() = vm.runs_as().ports();
  if (vm.runs_as().has_placement())
    *vm.mutable_spec()->mutable_placement() = vm.runs_as().placement();
  return vm;
}

/// Whether its disks could be on several nodes. An image that is the user's own file is on one, and
/// so is what a process writes.
[[nodiscard]] inline bool can_be_copied(const pb::Vm& vm) noexcept {
  const auto& spec = vm.spec();
  return (disk_bytes_of(spec) != 0 || firmware_disk_of(vm) != nullptr) &&
         spec.qemu().disk_image().empty() && !vm.disks().empty() &&
         spec.backend() != pb::BACKEND_PROCESS && vm.backend() != pb::BACKEND_PROCESS;
}

/// Whether they are, or are to be: then each start goes by the copies' rules.
[[nodiscard]] inline bool is_copied(const pb::Vm& vm) noexcept {
  return can_be_copied(vm) && (vm.spec().copies() > 1 || vm.disks(0).copies_size() > 1);
}

using disk_copies = google::protobuf::RepeatedPtrField<pb::Disk::Copy>;

/// It has everything.
[[nodiscard]] inline bool is_good(const pb::Disk::Copy& c) noexcept {
  return c.state() == pb::Disk::COPY_IN_SYNC;
}

/// Null: that node has none.
[[nodiscard]] inline const pb::Disk::Copy* copy_on(const disk_copies& all, node_id node) noexcept {
  const auto it = std::ranges::find(all, node.value(), &pb::Disk::Copy::node);
  return it == all.end() ? nullptr : &*it;
}
[[nodiscard]] inline bool is_good_on(const disk_copies& all, node_id node) noexcept {
  const auto* c = copy_on(all, node);
  return c != nullptr && is_good(*c);
}

/// The VM's copy on that node; null: it has none.
[[nodiscard]] inline const pb::Disk::Copy* copy_on(const pb::Vm& vm, node_id node) noexcept {
  return vm.disks().empty() ? nullptr : copy_on(vm.disks(0).copies(), node);
}
/// Whether the VM could start there at once.
[[nodiscard]] inline bool is_good_on(const pb::Vm& vm, node_id node) noexcept {
  return !vm.disks().empty() && is_good_on(vm.disks(0).copies(), node);
}

/// No file of it has a stamp (runtime/disks/replication) yet: it came to its VM since that was last
/// started. What the VM's other disks prove holds without it.
[[nodiscard]] inline bool is_unstamped(const pb::Disk& disk) noexcept {
  return std::ranges::none_of(disk.copies(), [](const auto& c) { return c.stamp() != 0; });
}

/// Of a disk that no VM has.
[[nodiscard]] inline std::string tenant_of_disk(const pb::NamedDisk& disk) {
  return disk.key().substr(0, disk.key().find('/'));
}

/// What keeps the VM on its node, as in "VM db ... node 2"; empty: `vm move` can take it elsewhere.
[[nodiscard]] inline std::string_view what_binds(const pb::Vm& vm) noexcept {
  const auto pinned = vm.spec().placement().node();
  if (pinned != 0 && pinned == vm.node()) return "is pinned to";
  if (vm.has_suspension()) return "is suspended, with its memory on";
  if (vm.disks().empty()) return {};
  if (!can_be_copied(vm)) return "has a disk that can only be on";
  const auto& copies = vm.disks(0).copies();
  const bool elsewhere = std::ranges::any_of(
      copies, [&](const auto& c) { return c.node() != vm.node() && is_good(c); });
  // A copy is made while it runs.
  if (vm.desired() == pb::DESIRED_STOPPED && !elsewhere)
    return "is stopped, with all of its disk only on";
  return {};
}

/// Somebody moves it, and its disks are where it goes.
[[nodiscard]] inline bool is_ready_to_move(const pb::Vm& vm) noexcept {
  const node_id to{vm.move_to()};
  return to && to.value() != vm.node() && vm.node() != 0 &&
         (vm.disks().empty() || is_good_on(vm, to));
}
/// It moves cold: it is to end where it is.
[[nodiscard]] inline bool is_leaving(const pb::Vm& vm) noexcept {
  return is_ready_to_move(vm) && !vm.moving().live();
}
/// Its memory is to go there now. Its generation names the try.
[[nodiscard]] inline bool moves_live(const pb::Vm& vm) noexcept {
  return is_ready_to_move(vm) && vm.moving().live();
}
/// A hand-over of its last guest may be on its way to the cluster: its node starts no other one.
/// That ends when the cluster hears that the VM does not run.
[[nodiscard]] inline bool may_be_handed_over(const pb::Vm& vm) noexcept {
  return vm.move_to() != 0 && vm.moving().live();
}

}  // namespace blixard
