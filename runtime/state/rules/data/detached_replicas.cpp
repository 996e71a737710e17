#include "runtime/state/rules/data/detached_replicas.hpp"

#include <algorithm>
#include <utility>
#include <vector>

#include "messages/domain/levels.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/removals.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/state/core/damage.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/data/files.hpp"
#include "runtime/state/rules/data/verify.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

using disk_replica = pb::Disk::Copy;

/// Returns a node with a usable replica, or else a damaged one, preferring the current source; 0 if
/// there is none.
std::uint64_t source_of(const inventory& in, const pb::NamedDisk& disk) {
  std::uint64_t best = 0;
  auto best_usability = pb::Disk::DAMAGED;
  for (const auto& c : disk.disk().copies()) {
    const auto now = usability_of(in, disk.disk(), c);
    if (!is_readable(now) || now > best_usability) continue;
    if (best == 0 || now < best_usability || c.node() == disk.node()) best = c.node();
    best_usability = now;
  }
  return best;
}

/// Returns true if a healthy node has an out-of-date replica.
bool needs_resync(const inventory& in, const pb::NamedDisk& disk) {
  const auto& all = disk.disk().copies();
  return std::any_of(all.begin(), all.end(), [&](const disk_replica& c) {
    const auto* n = in.find(node_id{c.node()});
    return !is_in_sync(c) && n != nullptr && is_healthy(*n->info);
  });
}

pb::CopyPlace request_for(const pb::NamedDisk& disk) {
  pb::CopyPlace out;
  out.set_disk(disk.key());
  out.set_generation(disk.generation());
  return out;
}

/// Returns the nodes on which the VM needs a replica of a disk that is being attached.
std::vector<std::uint64_t> nodes_of(const pb::Vm& vm) {
  std::vector<std::uint64_t> out;
  if (!vm.disks().empty()) {
    for (const auto& c : vm.disks(0).copies())
      if (is_in_sync(c)) out.push_back(c.node());
  } else if (vm.node() != 0) {
    out.push_back(vm.node());
  }
  return out;
}

/// Requests a replica on the next node of the VM that lacks one. If the disk already has the
/// maximum number of replicas, first requests dropping one that the VM does not need.
std::optional<pb::CopyPlace> replica_change_for_vm(const inventory& in, const pb::Vm& vm,
                                                   const pb::NamedDisk& disk,
                                                   std::uint64_t source) {
  const auto nodes = nodes_of(vm);
  const auto& all = disk.disk().copies();
  const auto missing = std::ranges::find_if(
      nodes, [&](std::uint64_t node) { return replica_on(all, node_id{node}) == nullptr; });
  if (missing == nodes.end() ||
      hindrance_to_add(in, as_vm(disk), node_id{*missing}) != hindrance::none)
    return std::nullopt;
  auto request = request_for(disk);
  if (static_cast<std::uint32_t>(all.size()) <= replicas_max) {
    request.set_add(*missing);
    return request;
  }
  const auto surplus = std::find_if(all.begin(), all.end(), [&](const disk_replica& c) {
    const auto why = hindrance_to_drop(in, as_vm(disk), node_id{c.node()});
    return c.node() != source && std::ranges::find(nodes, c.node()) == nodes.end() &&
           (why == hindrance::none || why == hindrance::not_replaced);
  });
  if (surplus == all.end()) return std::nullopt;
  request.set_drop(surplus->node());
  return request;
}

/// After an unclean stop the replicas may differ. Keeps one of them in sync and marks the others as
/// out of date, so that they are overwritten from it.
void keep_one_in_sync(const inventory& in, pb::NamedDisk& disk, std::int64_t now_ms) {
  const auto source = source_of(in, disk);
  if (source == 0) return;
  for (auto& c : *disk.mutable_disk()->mutable_copies()) {
    if (!is_in_sync(c) || c.node() == source) continue;
    set_replica_state(c, replica_step::outdate);
    c.set_since_ms(now_ms);
  }
  disk.set_open(false);
}

/// Chooses the node that resynchronises the out-of-date replicas, if there is one. Marks them as
/// rewritten before any write reaches them, because they then hold a mix of old and new blocks.
/// From evidence_level on, the source claims a complete one itself, once it has read its own data.
void assign_resync_source(const fleet& all, pb::NamedDisk& disk) {
  disk.set_node(0);
  if (needs_resync(all.inventory(), disk)) disk.set_node(source_of(all.inventory(), disk));
  if (disk.node() == 0) return;
  for (auto& c : *disk.mutable_disk()->mutable_copies())
    if (!is_in_sync(c) && all.is_present(node_id{c.node()}) &&
        (all.inventory().level < evidence_level || !was_complete(c))) {
      set_replica_state(c, replica_step::rewrite);
      c.clear_stamp();
    }
}

/// Marks the replica on `node` as out of date, because that node found that its file is not the
/// expected one. Requires another in-sync replica.
void mark_detached_replica_stale(const command_context& w, const pb::NamedDisk& old,
                                 std::uint64_t node, pb::Answer& answer) {
  const auto& known = old.disk().copies();
  if (old.doubted() || !is_in_sync_on(known, node_id{node}) ||
      std::none_of(known.begin(), known.end(),
                   [&](const disk_replica& c) { return c.node() != node && is_in_sync(c); }))
    return refuse(answer, errc::invalid_state,
                  w.worded("there is no other in-sync replica", "there is no other good copy"));
  pb::NamedDisk next = old;
  for (auto& c : *next.mutable_disk()->mutable_copies()) {
    if (c.node() != node) continue;
    set_replica_state(c, replica_step::outdate);
    c.set_since_ms(w.time_ms);
  }
  next.set_generation(old.generation() + 1);
  assign_resync_source(w.vms_and_nodes, next);
  w.vms_and_nodes.put_disk(std::move(next));
  answer.mutable_done();
}

void record_check(const command_context& w, pb::NamedDisk disk, const pb::CopiesChange& change,
                  pb::Answer& answer) {
  if (change.what() == pb::CopiesChange::VERIFY)
    return record_detached_verification(w, std::move(disk), change, answer);
  for (auto& c : *disk.mutable_disk()->mutable_copies())
    if (c.node() == change.node()) c.set_checked(change.generation());
  if (auto& made = *disk.mutable_disk(); !made.undone_from().empty()) {
    made.clear_undone_from();
    made.clear_saved();
    made.set_format(std::string{raw_format});
    emit_event(w, {"disk", tenant_of_disk(disk), made.name(), change.node()},
               make_reason(reason::UNDONE));
  }
  w.vms_and_nodes.put_disk(std::move(disk));
  answer.mutable_done();
}

}  // namespace

pb::Vm as_vm(const pb::NamedDisk& disk) {
  pb::Vm vm;
  vm.mutable_spec()->set_tenant(tenant_of_disk(disk));
  vm.mutable_spec()->set_attached_bytes(disk.disk().bytes());
  vm.mutable_spec()->set_copies(disk.copies());
  vm.set_uuid(disk.disk().id());
  vm.set_created_index(hash_of(object_kind::named, 0, disk.key()).low);
  *vm.add_disks() = disk.disk();
  update_pools_in_spec(vm);
  if (disk.has_verifying()) *vm.mutable_verifying() = disk.verifying();
  if (disk.has_verified()) *vm.mutable_verified() = disk.verified();
  return vm;
}

bool has_no_file_yet(const pb::NamedDisk& named) {
  const auto& disk = named.disk();
  const auto is_stamped = [](const disk_replica& c) { return c.stamp() != 0; };
  return !disk.base().empty() && disk.format().empty() && !disk.has_rollback() &&
         std::ranges::none_of(disk.copies(), is_stamped);
}

bool can_add_detached_replica(const inventory& in, const pb::NamedDisk& disk) {
  return !disk.doubted() && node_for_replica(in, as_vm(disk));
}

std::optional<pb::CopyPlace> next_detached_replica_change(const inventory& in,
                                                          const pb::NamedDisk& disk,
                                                          const pb::Vm* vm,
                                                          const patience& limits) {
  const auto& all = disk.disk().copies();
  if (all.empty()) return std::nullopt;  // never used, so it is empty on any node
  if (disk.doubted() || has_no_file_yet(disk) || !disk.disk().undone_from().empty())
    return std::nullopt;
  const auto source = source_of(in, disk);
  if (source == 0) return std::nullopt;
  auto request = request_for(disk);
  if (needs_resync(in, disk) && disk.node() != source) return request;
  const auto wrapped = as_vm(disk);
  if (vm != nullptr)
    return disk.open()
               ? request
               : with_check_first(in, wrapped, replica_change_for_vm(in, *vm, disk, source));
  const auto change = replica_count_change(in, wrapped, limits);
  if (!change) return std::nullopt;
  request.set_add(change->add());
  request.set_drop(change->drop());
  return with_check_first(in, wrapped, request);
}

void place_detached_replica(const command_context& w, const pb::CopyPlace& request,
                            pb::Answer& answer) {
  auto& fleet = w.vms_and_nodes;
  const auto* old = fleet.detached_disks().find(request.disk());
  const auto reject = [&](errc code, std::string why) { refuse(answer, code, std::move(why)); };
  if (old == nullptr)
    return reject(errc::not_found,
                  w.worded("there is no detached disk ", "no VM's disk ") + quote(request.disk()));
  pb::NamedDisk next = *old;
  if (request.has_turn() && w.level() >= links_level) {
    record_turn(*next.mutable_disk(), request, w.time_ms);
    answer.mutable_done();
    return fleet.put_disk(std::move(next));
  }
  if (old->generation() != request.generation())
    return reject(errc::conflict, w.worded("the disk's replicas have changed in the meantime",
                                           "its copies have changed meanwhile"));
  const auto& all = next.mutable_disk()->copies();
  const auto others = [&](const disk_replica& c) {
    return c.node() != request.drop() && is_in_sync(c);
  };
  const bool has_no_other =
      w.level() >= damage_level &&
      !has_readable_replica(fleet.inventory(), as_vm(*old), node_id{request.drop()});
  if (request.drop() != 0 && (has_no_other || std::none_of(all.begin(), all.end(), others)))
    return reject(errc::invalid_state,
                  w.worded("there is no other in-sync replica", "there is no other good copy"));
  if (const auto allowed = check_gate(fleet.inventory(), as_vm(*old), request); !allowed)
    return reject(allowed.error().code, allowed.error().message);
  next.set_generation(old->generation() + 1);
  if (request.drop() != 0 && replica_on(all, node_id{request.drop()}) != nullptr &&
      !forget_read_if_void(*next.mutable_disk(), next.verified(), request.drop(), w.time_ms)) {
    forget_replicas(*next.mutable_disk(), [&](std::uint64_t n) { return n == request.drop(); });
    forget_settled_differences(next.verified(), *next.mutable_disk(), w.level());
    request_removals(fleet, {{node_id{request.drop()},
                              {encode_replica_removal(old->disk().id(), next.generation())}}});
  }
  if (request.add() != 0 && replica_on(all, node_id{request.add()}) == nullptr) {
    if (!fleet.is_present(node_id{request.add()}) || (all.empty() && w.level() >= rescue_level) ||
        static_cast<std::uint32_t>(all.size()) > replicas_max)
      return reject(errc::invalid_state,
                    w.worded("that node cannot have a replica", "that node cannot have a copy"));
    auto& fresh = add_replica(*next.mutable_disk(), request.add(), pb::Disk::COPY_REWRITTEN);
    next.mutable_disk()->clear_is_read();
    fresh.set_placed(next.generation());
    fresh.set_since_ms(w.time_ms);
    withdraw_removals(fleet, as_vm(next), node_id{request.add()});
  }
  if (request.check()) next.mutable_disk()->set_check(next.generation());
  if (request.verify() && w.level() >= evidence_level) verify_before_drop(w, next);
  const bool only_resyncs = request.add() == 0 && request.drop() == 0 && !request.check();
  if (next.open() && only_resyncs && !next.waits_for().empty())
    keep_one_in_sync(fleet.inventory(), next, w.time_ms);
  assign_resync_source(fleet, next);
  fleet.put_disk(std::move(next));
  answer.mutable_done();
}

pb::Why discarded_map_reason(const pb::CopiesChange& change) {
  auto out = make_reason(reason::MAP_DISCARDED, {change.copy()});
  out.set_said(bounded(change.discarded_map(), limits::reason_max_bytes));
  return out;
}

/// When a replica is in sync again, it has all the data of its source and gets the same stamp.
void change_detached_replica(const command_context& w, const pb::CopiesChange& change,
                             pb::Answer& answer) {
  auto& fleet = w.vms_and_nodes;
  const auto* old = fleet.detached_disks().find(change.disk());
  const bool gives_up = change.what() == pb::CopiesChange::OUT && change.copy() == change.node();
  const auto node = fleet.node(node_id{change.node()});
  const bool is_recent = old != nullptr && old->generation() == change.generation() && node &&
                         node->incarnation() == change.incarnation();
  if (is_recent && w.level() >= damage_level &&
      (change.what() == pb::CopiesChange::VERIFY || change.what() == pb::CopiesChange::CHECKED))
    return record_check(w, *old, change, answer);
  const bool is_current = is_recent && (old->node() == change.node() || gives_up);
  const bool is_progress =
      change.what() == pb::CopiesChange::PROGRESS && w.level() >= transfers_level;
  const bool claims = change.what() == pb::CopiesChange::REWRITE && w.level() >= evidence_level &&
                      old != nullptr &&
                      !is_in_sync_on(old->disk().copies(), node_id{change.copy()});
  if (old == nullptr || (!is_current && !injected(replication_bug::detached_any_generation)) ||
      (change.what() != pb::CopiesChange::IN_SYNC && !gives_up && !is_progress && !claims))
    return refuse(answer, errc::conflict,
                  w.worded("the disk's replicas have changed in the meantime",
                           "its copies have changed meanwhile"));
  if (gives_up) return mark_detached_replica_stale(w, *old, change.node(), answer);
  const auto& known = old->disk().copies();
  const auto* from = replica_on(known, node_id{change.node()});
  if (from == nullptr || !is_in_sync(*from) || replica_on(known, node_id{change.copy()}) == nullptr)
    return refuse(answer, errc::conflict,
                  w.worded("there is no such replica", "there is no such copy"));
  pb::NamedDisk next = *old;
  if (w.level() >= transfers_level &&
      record_resync_details(*next.mutable_disk(), change, w.time_ms))
    emit_event(w, {"disk", tenant_of_disk(next), next.disk().name(), change.copy()},
               discarded_map_reason(change));
  for (auto& c : *next.mutable_disk()->mutable_copies()) {
    if (c.node() != change.copy() || is_progress) continue;
    if (claims) {
      set_replica_state(c, replica_step::rewrite, w.time_ms);
      c.clear_stamp();
      continue;
    }
    if (c.stamp() == 0)
      inherit_damage(fleet.inventory(), *next.mutable_disk(), node_id{change.node()},
                     node_id{c.node()});
    set_replica_state(c, replica_step::catch_up, w.time_ms);
    c.set_since_ms(w.time_ms);
    if (!injected(replication_bug::detached_unstamped)) c.set_stamp(from->stamp());
  }
  for (auto& event : record_copy_findings(w, old->disk(), *next.mutable_disk(), 0, change))
    emit_event(w, {"disk", tenant_of_disk(next), next.disk().name(), change.node()},
               std::move(event));
  if (!needs_resync(fleet.inventory(), next)) next.set_node(0);
  fleet.put_disk(std::move(next));
  answer.mutable_done();
}

}  // namespace blixard::state
