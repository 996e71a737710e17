#include "runtime/state/tables/replica_invariants.hpp"

#include <algorithm>
#include <map>

#include "messages/domain/levels.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/state/core/replica_gate.hpp"

namespace blixard::state {
namespace {

using states_by_node = std::map<std::uint64_t, pb::Disk::CopyState>;

states_by_node replica_states(const pb::Disk& disk) {
  states_by_node out;
  for (const auto& c : disk.copies()) out[c.node()] = c.state();
  return out;
}

std::map<std::string, states_by_node> replica_states(const pb::Vm& vm) {
  std::map<std::string, states_by_node> out;
  for (const auto& disk : vm.disks())
    if (!disk.copies().empty()) out[disk.id()] = replica_states(disk);
  return out;
}

/// For a disk that has data.
std::string undeclared_change(const inventory& in, const pb::Vm& vm, const pb::Disk& before,
                              const pb::Disk& after, replica_effect declared) {
  using enum replica_effect;
  if (declared == rescue || declared == rollback || declared == adopt) return {};
  for (const auto& c : before.copies()) {
    const auto* now = replica_on(after.copies(), node_id{c.node()});
    pb::CopyPlace request;
    request.set_drop(c.node());
    if (now == nullptr && (declared != place || !check_gate(in, vm, request)))
      return "a replica was dropped past the gate";
  }
  for (const auto& c : after.copies()) {
    if (is_in_sync(c) && !is_in_sync_on(before.copies(), node_id{c.node()}) && declared != sync)
      return "a replica has become in sync without a resynchronisation";
    pb::CopyPlace request;
    request.set_add(c.node());
    if ((declared == place || declared == migrate) && !check_gate(in, vm, request))
      return "a replica was added past the gate";
  }
  return {};
}

pb::Vm vm_around(const pb::NamedDisk* disk) {
  pb::Vm out;
  if (disk != nullptr) *out.add_disks() = disk->disk();
  return out;
}

}  // namespace

std::string broken_replica_invariant(const inventory& in, const pb::Vm& before, const pb::Vm& after,
                                     replica_effect declared) {
  using enum replica_effect;
  if ((declared == none || declared == reshape || declared == verify) &&
      replica_states(before) != replica_states(after))
    return "the command has changed a replica, and does not declare that";
  for (const auto& disk : after.disks()) {
    const auto states = replica_states(disk);
    if (std::ssize(states) != disk.copies_size()) return "a node has two replicas of one disk";
    if (states != replica_states(after.disks(0))) return "its disks have different replicas";
    const auto old = std::ranges::find(before.disks(), disk.id(), &pb::Disk::id);
    // At earlier levels, a delayed entry can place a replica of an unused disk that has none.
    const bool had_none = in.level < rescue_level && disk.format().empty();
    if (!states.empty() && !had_none && std::ranges::none_of(disk.copies(), is_in_sync))
      return "no replica is in sync";
    if (old == before.disks().end() || old->format().empty() || old->copies().empty()) continue;
    if (auto why = undeclared_change(in, before, *old, disk, declared); !why.empty()) return why;
  }
  return {};
}

std::string broken_replica_invariant(const fleet_copy& before, const fleet& after,
                                     const changes& changed, replica_effect declared) {
  const auto& absent = pb::Vm::default_instance();
  for (const vm_id id : changed.vms) {
    const auto* old = before.vms.find(id);
    const auto now = after.vm(id);
    const auto why = broken_replica_invariant(before.inventory, old != nullptr ? *old->vm : absent,
                                              now ? *now : absent, declared);
    if (!why.empty())
      return why + "\nbefore: " + (old != nullptr ? *old->vm : absent).ShortDebugString() +
             "\nafter: " + (now ? *now : absent).ShortDebugString();
  }
  for (const auto& key : changed.disks) {
    const auto* old = before.disks.items.find(std::string_view{key});
    const auto why = broken_replica_invariant(
        before.inventory, vm_around(old != nullptr ? old->message.get() : nullptr),
        vm_around(after.detached_disks().find(key)), declared);
    if (!why.empty()) return "disk " + key + ": " + why;
  }
  return {};
}

}  // namespace blixard::state
