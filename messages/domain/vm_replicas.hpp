// Predicates on the replicas of a VM's disks, and on the VM's migration. All disks of a VM have
// their replicas on the same nodes and in the same state.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>

#include "messages/domain/firmware.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Returns the total size of the VM's own disk and its attached disks.
[[nodiscard]] inline std::uint64_t disk_bytes_of(const pb::VmSpec& spec) noexcept {
  return spec.disk_bytes() + spec.attached_bytes();
}

/// Returns the VM with the spec that it actually runs with. If its new spec does not fit on its
/// node, the VM keeps running with the old one (see pb::Vm.runs_as).
[[nodiscard]] inline pb::Vm with_effective_spec(pb::Vm vm) {
  if (!vm.outgrown()) return vm;
  vm.mutable_spec()->set_vcpus(vm.runs_as().vcpus());
  vm.mutable_spec()->set_memory_bytes(vm.runs_as().memory_bytes());
  *vm.mutable_spec()->mutable_ports() = vm.runs_as().ports();
  if (vm.runs_as().has_placement())
    *vm.mutable_spec()->mutable_placement() = vm.runs_as().placement();
  return vm;
}

/// Returns true if the VM's disks can be replicated. A user-supplied image file cannot, and neither
/// can the files of a process.
[[nodiscard]] inline bool can_be_replicated(const pb::Vm& vm) noexcept {
  const auto& spec = vm.spec();
  return (disk_bytes_of(spec) != 0 || firmware_disk_of(vm) != nullptr) &&
         spec.qemu().disk_image().empty() && !vm.disks().empty() &&
         spec.backend() != pb::BACKEND_PROCESS && vm.backend() != pb::BACKEND_PROCESS;
}

/// Returns true if the VM's disks are on several nodes, or should be.
[[nodiscard]] inline bool has_redundancy(const pb::Vm& vm) noexcept {
  return can_be_replicated(vm) && (vm.spec().copies() > 1 || vm.disks(0).copies_size() > 1);
}

/// Returns true if the guest writes through the relay. Every start then follows the replication
/// rules, even with a single replica.
[[nodiscard]] inline bool is_replicated(const pb::Vm& vm) noexcept {
  return has_redundancy(vm) || (can_be_replicated(vm) && vm.spec().tracks_changes());
}

using disk_replicas = google::protobuf::RepeatedPtrField<pb::Disk::Copy>;

/// Returns true if the replica is in sync.
[[nodiscard]] inline bool is_in_sync(const pb::Disk::Copy& c) noexcept {
  return c.state() == pb::Disk::COPY_IN_SYNC;
}

/// Returns true if the replica's node has found its file missing or shortened.
[[nodiscard]] inline bool has_lost_file(const pb::Disk::Copy& c) noexcept {
  return c.file() == pb::FILE_MISSING || c.file() == pb::FILE_SHORTENED;
}

/// For a replica in a response: returns true if it is in sync, and its pool and file are there.
[[nodiscard]] inline bool holds_the_data(const pb::Disk::Copy& c) noexcept {
  return is_in_sync(c) && c.usability() != pb::Disk::POOL_UNAVAILABLE && !has_lost_file(c);
}

/// Returns null if the node has no replica.
[[nodiscard]] inline const pb::Disk::Copy* replica_on(const disk_replicas& all,
                                                      node_id node) noexcept {
  const auto it = std::ranges::find(all, node.value(), &pb::Disk::Copy::node);
  return it == all.end() ? nullptr : &*it;
}
[[nodiscard]] inline bool is_in_sync_on(const disk_replicas& all, node_id node) noexcept {
  const auto* c = replica_on(all, node);
  return c != nullptr && is_in_sync(*c);
}

/// Returns the VM's replica on the node, or null if there is none.
[[nodiscard]] inline const pb::Disk::Copy* replica_on(const pb::Vm& vm, node_id node) noexcept {
  return vm.disks().empty() ? nullptr : replica_on(vm.disks(0).copies(), node);
}
/// Returns true if the node has an in-sync replica, so that the VM could start there immediately.
[[nodiscard]] inline bool is_in_sync_on(const pb::Vm& vm, node_id node) noexcept {
  return !vm.disks().empty() && is_in_sync_on(vm.disks(0).copies(), node);
}

/// Returns true if no replica of the disk has a stamp (runtime/disks/replication) yet, because the
/// disk was added after the VM last started, or if a rollback is about to replace its content. It
/// is ignored when the stamps of the VM's other disks are evaluated.
[[nodiscard]] inline bool is_unstamped(const pb::Disk& disk) noexcept {
  return disk.has_rollback() ||
         std::ranges::none_of(disk.copies(), [](const auto& c) { return c.stamp() != 0; });
}

/// Returns the tenant of a disk that is not attached to a VM.
[[nodiscard]] inline std::string tenant_of_disk(const pb::NamedDisk& disk) {
  return disk.key().substr(0, disk.key().find('/'));
}

/// Returns true if a migration was requested and the VM's disks are in sync on the target.
[[nodiscard]] inline bool is_ready_to_migrate(const pb::Vm& vm) noexcept {
  const node_id to{vm.move_to()};
  return to && to.value() != vm.node() && vm.node() != 0 &&
         (vm.disks().empty() || is_in_sync_on(vm, to));
}
/// Returns true if a cold migration is ready, so the VM should now stop on its current node.
[[nodiscard]] inline bool is_leaving(const pb::Vm& vm) noexcept {
  return is_ready_to_migrate(vm) && !vm.moving().live();
}
/// Returns true if a live migration is ready to send the VM's memory. The VM's generation
/// identifies the attempt.
[[nodiscard]] inline bool is_migrating_live(const pb::Vm& vm) noexcept {
  return is_ready_to_migrate(vm) && vm.moving().live();
}
/// Returns true if a handover of the VM's last guest may still be in flight to the cluster. Its
/// node must not start another guest until the cluster has recorded that the VM is not running.
[[nodiscard]] inline bool may_be_handed_over(const pb::Vm& vm) noexcept {
  return vm.move_to() != 0 && vm.moving().live();
}

}  // namespace blixard
