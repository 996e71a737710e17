#include "runtime/state/rules/data/detached_replicas.hpp"

#include <algorithm>
#include <utility>
#include <vector>

#include "messages/domain/removals.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/data/files.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

using copy = pb::Disk::Copy;

/// Wraps the disk in an otherwise empty, unnamed VM, because replica placement works only on VMs.
pb::Vm as_vm(const pb::NamedDisk& disk) {
  pb::Vm vm;
  vm.mutable_spec()->set_tenant(tenant_of_disk(disk));
  vm.mutable_spec()->set_attached_bytes(disk.disk().bytes());
  vm.set_uuid(disk.disk().id());
  vm.set_created_index(hash_of(object_kind::named, 0, disk.key()).low);
  *vm.add_disks() = disk.disk();
  return vm;
}

/// Returns a healthy node with an in-sync replica, preferring the current source; 0 if there is
/// none.
std::uint64_t source_of(const inventory& in, const pb::NamedDisk& disk) {
  std::uint64_t best = 0;
  for (const auto& c : disk.disk().copies()) {
    const auto* n = in.find(node_id{c.node()});
    if (!is_good(c) || n == nullptr || !is_healthy(*n->info)) continue;
    if (best == 0 || c.node() == disk.node()) best = c.node();
  }
  return best;
}

/// Returns true if a healthy node has an out-of-date replica.
bool has_work(const inventory& in, const pb::NamedDisk& disk) {
  const auto& all = disk.disk().copies();
  return std::any_of(all.begin(), all.end(), [&](const copy& c) {
    const auto* n = in.find(node_id{c.node()});
    return !is_good(c) && n != nullptr && is_healthy(*n->info);
  });
}

pb::CopyPlace request_for(const pb::NamedDisk& disk) {
  pb::CopyPlace out;
  out.set_disk(disk.key());
  out.set_generation(disk.generation());
  return out;
}

/// Returns a surplus replica, or null. Prefers one on a node that is draining or has stayed down.
const copy* spare_of(const inventory& in, const pb::NamedDisk& disk, std::uint32_t wanted,
                     const std::function<bool(node_id)>& stays_away) {
  const auto leaves = [&](const copy& c) {
    const auto* n = in.find(node_id{c.node()});
    return n == nullptr || n->info->draining() || stays_away(node_id{c.node()});
  };
  std::uint32_t good = 0;
  const copy* spare = nullptr;
  for (const auto& c : disk.disk().copies()) {
    if (leaves(c))
      spare = &c;
    else if (is_good(c))
      ++good;
  }
  if (good < wanted) return nullptr;
  if (spare != nullptr || good == wanted) return spare;
  const auto& all = disk.disk().copies();
  return &all[all.size() - 1];
}

/// Returns the nodes on which the VM needs a replica of a disk that is being attached.
std::vector<std::uint64_t> nodes_of(const pb::Vm& vm) {
  std::vector<std::uint64_t> out;
  if (!vm.disks().empty()) {
    for (const auto& c : vm.disks(0).copies())
      if (is_good(c)) out.push_back(c.node());
  } else if (vm.node() != 0) {
    out.push_back(vm.node());
  }
  return out;
}

/// Requests a replica on the next node of the VM that lacks one. If the disk already has the
/// maximum number of replicas, first requests dropping one that the VM does not need.
std::optional<pb::CopyPlace> wanted_by(const pb::Vm& vm, const pb::NamedDisk& disk,
                                       std::uint64_t source) {
  const auto nodes = nodes_of(vm);
  const auto& all = disk.disk().copies();
  const auto lacks = std::ranges::find_if(
      nodes, [&](std::uint64_t node) { return copy_on(all, node_id{node}) == nullptr; });
  if (lacks == nodes.end()) return std::nullopt;
  auto request = request_for(disk);
  if (static_cast<std::uint32_t>(all.size()) <= copies_max) {
    request.set_add(*lacks);
    return request;
  }
  const auto spare = std::find_if(all.begin(), all.end(), [&](const copy& c) {
    return c.node() != source && std::ranges::find(nodes, c.node()) == nodes.end();
  });
  if (spare == all.end()) return std::nullopt;
  request.set_drop(spare->node());
  return request;
}

/// After an unclean stop the replicas may differ. Keeps one of them in sync and marks the others as
/// out of date, so that they are overwritten from it.
void settle_on_one(const inventory& in, pb::NamedDisk& disk, std::int64_t now_ms) {
  const auto source = source_of(in, disk);
  if (source == 0) return;
  for (auto& c : *disk.mutable_disk()->mutable_copies()) {
    if (!is_good(c) || c.node() == source) continue;
    c.set_state(pb::Disk::COPY_OUT);
    c.set_since_ms(now_ms);
  }
  disk.set_open(false);
}

/// Chooses the node that resynchronises the out-of-date replicas, if there is one. Marks them as
/// rewritten before any write reaches them, because they then hold a mix of old and new blocks.
void share_out(const fleet& all, pb::NamedDisk& disk) {
  disk.set_node(0);
  if (has_work(all.inventory(), disk)) disk.set_node(source_of(all.inventory(), disk));
  if (disk.node() == 0) return;
  for (auto& c : *disk.mutable_disk()->mutable_copies())
    if (!is_good(c) && all.is_there(node_id{c.node()})) {
      c.set_state(pb::Disk::COPY_REWRITTEN);
      c.clear_stamp();
    }
}

/// Marks the replica on `node` as out of date, because that node found that its file is not the
/// expected one. Requires another in-sync replica.
void take_out_of_disk(const at_work& w, const pb::NamedDisk& old, std::uint64_t node,
                      pb::Answer& answer) {
  const auto& known = old.disk().copies();
  if (old.doubted() || !is_good_on(known, node_id{node}) ||
      std::none_of(known.begin(), known.end(),
                   [&](const copy& c) { return c.node() != node && is_good(c); }))
    return refuse(answer, errc::invalid_state,
                  w.worded("there is no other in-sync replica", "there is no other good copy"));
  pb::NamedDisk next = old;
  for (auto& c : *next.mutable_disk()->mutable_copies()) {
    if (c.node() != node) continue;
    c.set_state(pb::Disk::COPY_OUT);
    c.set_since_ms(w.time_ms);
  }
  next.set_generation(old.generation() + 1);
  share_out(w.vms_and_nodes, next);
  w.vms_and_nodes.put_disk(std::move(next));
  answer.mutable_done();
}

}  // namespace

bool can_get_a_copy(const inventory& in, const pb::NamedDisk& disk) {
  return !disk.doubted() && node_for_copy(in, as_vm(disk));
}

std::optional<pb::CopyPlace> detached_copies_wanted(
    const inventory& in, const pb::NamedDisk& disk, const pb::Vm* vm,
    const std::function<bool(node_id)>& stays_away) {
  const auto& all = disk.disk().copies();
  if (all.empty()) return std::nullopt;  // never used, so it is empty on any node
  if (disk.doubted()) return std::nullopt;
  const auto source = source_of(in, disk);
  if (source == 0) return std::nullopt;
  auto request = request_for(disk);
  if (has_work(in, disk) && disk.node() != source) return request;
  if (vm != nullptr) return disk.open() ? request : wanted_by(*vm, disk, source);
  const auto wanted = std::max(disk.copies(), 1U);
  if (const auto* spare = spare_of(in, disk, wanted, stays_away); spare != nullptr) {
    request.set_drop(spare->node());
    return request;
  }
  const auto staying = std::count_if(all.begin(), all.end(), [&](const copy& c) {
    const auto* n = in.find(node_id{c.node()});
    return n != nullptr && !n->info->draining() && !stays_away(node_id{c.node()});
  });
  if (static_cast<std::uint32_t>(staying) >= wanted) return std::nullopt;
  const auto next = node_for_copy(in, as_vm(disk));
  if (!next) return std::nullopt;
  request.set_add(next.value());
  return request;
}

void place_detached_copy(const at_work& w, const pb::CopyPlace& request, pb::Answer& answer) {
  auto& fleet = w.vms_and_nodes;
  const auto* old = fleet.detached_disks().find(request.disk());
  const auto no = [&](errc code, std::string why) { refuse(answer, code, std::move(why)); };
  if (old == nullptr)
    return no(errc::not_found,
              w.worded("there is no detached disk ", "no VM's disk ") + quote(request.disk()));
  if (old->generation() != request.generation())
    return no(errc::conflict, w.worded("the disk's replicas have changed in the meantime",
                                       "its copies have changed meanwhile"));
  pb::NamedDisk next = *old;
  auto& all = *next.mutable_disk()->mutable_copies();
  const auto is = [](std::uint64_t node) {
    return [node](const copy& c) { return c.node() == node; };
  };
  const auto others = [&](const copy& c) { return c.node() != request.drop() && is_good(c); };
  if (request.drop() != 0 && std::none_of(all.begin(), all.end(), others))
    return no(errc::invalid_state,
              w.worded("there is no other in-sync replica", "there is no other good copy"));
  next.set_generation(old->generation() + 1);
  if (request.drop() != 0 && copy_on(all, node_id{request.drop()}) != nullptr) {
    all.erase(std::remove_if(all.begin(), all.end(), is(request.drop())), all.end());
    ask_for_removals(
        fleet, {{node_id{request.drop()}, {removal_of_copy(old->disk().id(), next.generation())}}});
  }
  if (request.add() != 0 && copy_on(all, node_id{request.add()}) == nullptr) {
    if (!fleet.is_there(node_id{request.add()}) ||
        static_cast<std::uint32_t>(all.size()) > copies_max)
      return no(errc::invalid_state,
                w.worded("that node cannot have a replica", "that node cannot have a copy"));
    auto& fresh = *all.Add();
    fresh.set_node(request.add());
    fresh.set_placed(next.generation());
    fresh.set_state(pb::Disk::COPY_REWRITTEN);
    fresh.set_since_ms(w.time_ms);
    withdraw_removals(fleet, as_vm(next), node_id{request.add()});
  }
  const bool only_asks = request.add() == 0 && request.drop() == 0;
  if (next.open() && only_asks && !next.waits_for().empty())
    settle_on_one(fleet.inventory(), next, w.time_ms);
  share_out(fleet, next);
  fleet.put_disk(std::move(next));
  answer.mutable_done();
}

/// When a replica is in sync again, it has all the data of its source and gets the same stamp.
void change_detached_copy(const at_work& w, const pb::CopiesChange& change, pb::Answer& answer) {
  auto& fleet = w.vms_and_nodes;
  const auto* old = fleet.detached_disks().find(change.disk());
  const bool gives_up = change.what() == pb::CopiesChange::OUT && change.copy() == change.node();
  const auto node = fleet.node(node_id{change.node()});
  const bool is_current = old != nullptr && old->generation() == change.generation() && node &&
                          node->incarnation() == change.incarnation() &&
                          (old->node() == change.node() || gives_up);
  if (old == nullptr || (!is_current && !injected(replication_bug::detached_any_generation)) ||
      (change.what() != pb::CopiesChange::IN_SYNC && !gives_up))
    return refuse(answer, errc::conflict,
                  w.worded("the disk's replicas have changed in the meantime",
                           "its copies have changed meanwhile"));
  if (gives_up) return take_out_of_disk(w, *old, change.node(), answer);
  const auto& known = old->disk().copies();
  const auto* from = copy_on(known, node_id{change.node()});
  if (from == nullptr || !is_good(*from) || copy_on(known, node_id{change.copy()}) == nullptr)
    return refuse(answer, errc::conflict,
                  w.worded("there is no such replica", "there is no such copy"));
  pb::NamedDisk next = *old;
  for (auto& c : *next.mutable_disk()->mutable_copies()) {
    if (c.node() != change.copy()) continue;
    c.set_state(pb::Disk::COPY_IN_SYNC);
    c.set_since_ms(w.time_ms);
    if (!injected(replication_bug::detached_unstamped)) c.set_stamp(from->stamp());
    c.clear_percent();
  }
  if (!has_work(fleet.inventory(), next)) next.set_node(0);
  fleet.put_disk(std::move(next));
  answer.mutable_done();
}

}  // namespace blixard::state
