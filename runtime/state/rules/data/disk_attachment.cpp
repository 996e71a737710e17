// See disk_attachment.hpp.
#include "runtime/state/rules/data/disk_attachment.hpp"

#include <algorithm>
#include <utility>
#include <vector>

#include "messages/domain/idle_disks.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/data/detached_replicas.hpp"
#include "runtime/state/rules/data/files.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

/// Gives the disk a replica on each of `nodes`, and marks those that are not in `good` as out of
/// date.
void set_replica_nodes(pb::Disk& disk, const std::vector<std::uint64_t>& nodes,
                       const std::vector<std::uint64_t>& good, std::uint64_t generation,
                       std::int64_t now_ms) {
  const disk_replicas before = disk.copies();
  forget_replicas(disk);
  for (const auto node : nodes) {
    auto& replica = add_replica(disk, node, pb::Disk::COPY_IN_SYNC);
    if (const auto* old = replica_on(before, node_id{node}); old != nullptr) replica = *old;
    if (std::ranges::find(good, node) != good.end()) continue;
    set_replica_state(replica, replica_step::outdate);
    replica.set_since_ms(now_ms);
    replica.clear_stamp();  // the replica is useless without the other disks
    replica.clear_sources();
    replica.set_placed(generation);
  }
}

/// Gives the VM's disks and `disk` the same replica nodes and states. A node that lacks any of the
/// disks is resynchronised once the VM runs. Returns false if no node has all of them in sync.
bool align_replicas(pb::Vm& vm, pb::Disk& disk, std::int64_t now_ms) {
  if (vm.disks().empty()) return true;
  const disk_replicas vm_replicas = vm.disks(0).copies();
  const disk_replicas added_replicas = disk.copies();
  if (added_replicas.empty()) {
    add_blank_replicas(disk, vm.disks(0));
    return true;
  }
  if (vm_replicas.empty()) {
    for (auto& one : *vm.mutable_disks()) add_blank_replicas(one, disk);
    return true;
  }
  std::vector<std::uint64_t> nodes;
  std::vector<std::uint64_t> good;
  for (const auto* all : {&vm_replicas, &added_replicas})
    for (const auto& c : *all) {
      if (std::ranges::find(nodes, c.node()) != nodes.end()) continue;
      nodes.push_back(c.node());
      if (is_in_sync_on(vm_replicas, node_id{c.node()}) &&
          is_in_sync_on(added_replicas, node_id{c.node()}))
        good.push_back(c.node());
    }
  if (good.empty()) return false;
  for (auto& one : *vm.mutable_disks())
    set_replica_nodes(one, nodes, good, vm.copies_generation(), now_ms);
  set_replica_nodes(disk, nodes, good, vm.copies_generation(), now_ms);
  return true;
}

}  // namespace

int index_of_disk(const pb::Vm& vm, std::string_view name) {
  for (int i = 0; i < vm.disks_size(); ++i) {
    const auto& disk = vm.disks(i);
    const auto& disk_name = disk.name().empty() ? vm.spec().name() : disk.name();
    if (disk.image().empty() && disk_name == name) return i;
  }
  return -1;
}

bool can_attach_disk(const pb::Vm& vm, const pb::NamedDisk& disk) {
  const auto& replicas = disk.disk().copies();
  if (disk.doubted()) return false;  // the newest replica is found only at a VM start
  if (replicas.empty()) return true;
  if (vm.disks().empty()) return vm.node() == 0 || is_in_sync_on(replicas, node_id{vm.node()});
  const auto& own = vm.disks(0).copies();
  const auto in_sync_count = std::count_if(own.begin(), own.end(), is_in_sync);
  // After an unclean stop, the replicas of the disk may differ.
  return (!disk.open() || in_sync_count <= 1) &&
         std::all_of(own.begin(), own.end(), [&](const auto& c) {
           return !is_in_sync(c) || is_in_sync_on(replicas, node_id{c.node()});
         });
}

bool is_ready_to_attach(const pb::Vm& vm, const pb::NamedDisk& disk) {
  const auto& joining = vm.joining();
  const bool is_announced =
      std::find(joining.begin(), joining.end(), disk.disk().name()) != joining.end();
  return !is_announced && can_attach_disk(vm, disk);
}

bool is_fully_stopped(const pb::Vm& vm) noexcept {
  return vm.desired() == pb::DESIRED_STOPPED && vm.phase() == pb::PHASE_STOPPED &&
         !vm.has_suspension();
}

tl::expected<void, error> check_gate_for_attachment(const inventory& in, const pb::Vm& vm,
                                                    const pb::NamedDisk& disk) {
  if (vm.disks().empty()) return {};
  const auto wrapped = as_vm(disk);
  for (const auto& [spreading, other] : {std::pair{&vm, &wrapped}, std::pair{&wrapped, &vm}})
    for (const auto& c : other->disks(0).copies()) {
      pb::CopyPlace request;
      request.set_add(c.node());
      if (auto allowed = check_gate(in, *spreading, request); !allowed) return allowed;
    }
  return {};
}

bool add_disk_to_vm(const command_context& w, pb::Vm& vm, const pb::NamedDisk& from) {
  if (!check_gate_for_attachment(w.vms_and_nodes.inventory(), vm, from)) return false;
  pb::Disk disk = from.disk();
  vm.set_copies_generation(std::max(vm.copies_generation(), from.generation()) + 1);
  if (!align_replicas(vm, disk, w.time_ms)) return false;
  auto& spec = *vm.mutable_spec();
  spec.set_attached_bytes(spec.attached_bytes() + disk.bytes());
  if (spec.copies() == 0) {
    const auto usual = default_replica_count(spec);
    spec.set_copies(usual == 1 || from.copies() == 0 ? usual : from.copies());
  }
  vm.set_disks_open(vm.disks_open() || from.open() || disk.has_rollback());
  *vm.add_disks() = std::move(disk);
  // Only the node that starts the VM creates a disk from its image. Because the disks count as
  // open, that start marks the other replicas as out of date.
  if (w.level() >= damage_level && vm.disks(0).copies_size() > 1 &&
      std::ranges::any_of(vm.disks(), awaits_its_image))
    vm.set_disks_open(true);
  if (!from.disk().pool().empty()) update_pools_in_spec(vm);
  if (from.doubted()) mark_replicas_uncertain(vm, vm.copies_generation());
  return true;
}

pb::NamedDisk remove_disk_from_vm(pb::Vm& vm, int index, std::int64_t now_ms) {
  pb::NamedDisk out;
  auto& disk = *out.mutable_disk();
  disk = vm.disks(index);
  auto& spec = *vm.mutable_spec();
  if (disk.name().empty()) {
    disk.set_name(spec.name());
    spec.clear_disk_bytes();
  } else {
    spec.set_attached_bytes(spec.attached_bytes() - disk.bytes());
  }
  out.set_key(disk_key(spec.tenant(), disk.name()));
  out.set_generation(vm.copies_generation());
  out.set_open(vm.disks_open());
  out.set_doubted(disk.has_survey() || (is_newest_replica_unknown(vm) && disk.copies_size() > 1));
  out.set_since_ms(now_ms);
  out.set_copies(spec.copies());
  if (spec.is_protected()) disk.set_is_protected(true);
  disk.clear_leaving();
  disk.clear_guest_bytes();
  vm.mutable_disks()->DeleteSubrange(index, 1);
  if (!disk.pool().empty()) update_pools_in_spec(vm);
  if (vm.disks().empty()) vm.clear_disks_open();
  return out;
}

void apply_disk_changes(const command_context& w, pb::Vm& vm) {
  auto& all = w.vms_and_nodes;
  for (int i = vm.disks_size(); i-- > 0;) {
    if (!vm.disks(i).leaving()) continue;
    auto disk = remove_disk_from_vm(vm, i, w.time_ms);
    emit_event(vm, w.now(), make_reason(reason::GAVE_DISK, {}, {disk.disk().name()}));
    all.put_disk(std::move(disk));
  }
  const auto names = vm.joining();
  vm.clear_joining();
  vm.clear_disks_reason();
  for (const auto& name : names) {
    const auto key = disk_key(vm.spec().tenant(), name);
    const auto* disk = all.detached_disks().find(key);
    if (disk == nullptr || disk->waits_for() != vm.spec().name() || !can_attach_disk(vm, *disk) ||
        !add_disk_to_vm(w, vm, *disk))
      continue;  // the leader offers the disk again later
    emit_event(vm, w.now(), make_reason(reason::GOT_DISK, {}, {name}));
    all.remove_disk(key);
  }
  if (vm.disks().empty() || vm.node() == 0) return;
  record_disk_location(vm);
  add_replicas(all.inventory(), vm, w.time_ms);
  for (const auto& c : vm.disks(0).copies()) withdraw_removals(all, vm, node_id{c.node()});
}

void release_waiting_disks(fleet& all, const pb::Vm& vm) {
  for (const auto& name : vm.joining()) {
    const auto* disk = all.detached_disks().find(disk_key(vm.spec().tenant(), name));
    if (disk == nullptr || disk->waits_for() != vm.spec().name()) continue;
    auto free = *disk;
    free.clear_waits_for();
    all.put_disk(std::move(free));
  }
}

}  // namespace blixard::state
