// The commands that change and place disk replicas. The rules for one VM's replicas are in
// replicas.hpp, replica placement is in replica_placement.hpp, migrations are in migrations.hpp,
// and drains are in drains.hpp.
#include <algorithm>

#include "messages/domain/drains.hpp"
#include "messages/domain/idle_disks.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/removals.hpp"
#include "messages/domain/verification.hpp"
#include "runtime/state/core/damage.hpp"
#include "runtime/state/core/in_place_move.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/live_move.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/data/detached_replicas.hpp"
#include "runtime/state/rules/data/disk_attachment.hpp"
#include "runtime/state/rules/data/files.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/data/verify.hpp"
#include "runtime/state/rules/vm/migrations.hpp"
#include "runtime/state/rules/vm/suspension.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

std::string node_label(std::uint64_t id) { return "node " + std::to_string(id); }

/// Returns the history event for a change, or an empty reason for routine changes, such as those at
/// every start and stop.
reason event_for_replica_change(const pb::CopiesChange& change) {
  switch (change.what()) {
    case pb::CopiesChange::OUT:
      return make_reason(reason::COPY_OUT, {change.copy()});
    case pb::CopiesChange::IN_SYNC:
      return make_reason(reason::COPY_WHOLE, {change.copy(), change.differed()});
    case pb::CopiesChange::PROGRESS:
    case pb::CopiesChange::OPEN:
    case pb::CopiesChange::CLOSE:
    case pb::CopiesChange::REWRITE:
    case pb::CopiesChange::REFIT:
    case pb::CopiesChange::VERIFY:
    case pb::CopiesChange::HAND_OVER:
    case pb::CopiesChange::CHECKED:
    case pb::CopiesChange::DAMAGE:
    case pb::CopiesChange_What_CopiesChange_What_INT_MIN_SENTINEL_DO_NOT_USE_:
    case pb::CopiesChange_What_CopiesChange_What_INT_MAX_SENTINEL_DO_NOT_USE_:
      break;
  }
  return {};
}

reason reason_to_leave(const pb::CopiesChange& change, std::uint32_t level) {
  if (level < damage_level || change.failure().empty())
    return make_reason(reason::COPY_OLDER, {change.copy()});
  auto out = make_reason(reason::DRIVE_FAILED, {change.copy()});
  out.set_said(bounded(change.failure(), limits::reason_max_bytes));
  return out;
}

class replica_commands : command_context {
 public:
  explicit replica_commands(const command_context& w) : command_context(w) {}

  void change(const pb::CopiesChange& change, pb::Answer& answer);
  void place(const pb::CopyPlace& request, pb::Answer& answer);
  void move(const pb::ReplicaMove& request, pb::Answer& answer);

 private:
  void leave_stale_replica(pb::Vm& vm, const reason& why) const;
  void continue_without_drive(pb::Vm& vm, reason why) const {
    emit_event(vm, now(), std::move(why));
    migrate_from_failed_drive(*this, vm);
  }
  [[nodiscard]] bool mark_all_replicas_uncertain(const pb::Vm& old, const pb::CopiesChange& change,
                                                 pb::Vm& vm) const;
  void delete_replica_files(const pb::Vm& vm, node_id node);
  [[nodiscard]] bool is_rebuilt_in_place(const pb::Vm& vm, node_id dropped) const;
  void announce_finished_moves(pb::Vm& vm) const;
  [[nodiscard]] vm_ptr find(std::uint64_t id, const std::string& deleted) const;
  void store(pb::Vm vm, const std::string& deleted, pb::Answer& answer);
  [[nodiscard]] bool is_in_trash(const std::string& deleted) const {
    return level() >= replica_repair_level && !deleted.empty();
  }
};

/// Returns the VM with that id, or the VM in the trash with the key `deleted`. Null if there is
/// none.
vm_ptr replica_commands::find(std::uint64_t id, const std::string& deleted) const {
  if (!is_in_trash(deleted)) return vms_and_nodes.vm(vm_id{id});
  const auto* row = std::get<trash_table>(tables.all).find(deleted);
  return row == nullptr ? nullptr : std::make_shared<const pb::Vm>(as_stopped_vm(*row));
}

void replica_commands::store(pb::Vm vm, const std::string& deleted, pb::Answer& answer) {
  if (is_in_trash(deleted))
    store_trashed_replicas(*this, deleted, vm);
  else
    vms_and_nodes.put_vm(std::move(vm));
  answer.mutable_done();
}

/// Unassigns the VM from a node whose replica turned out to be out of date, so that the VM is
/// placed on a node with an in-sync replica.
void replica_commands::leave_stale_replica(pb::Vm& vm, const reason& why) const {
  begin_outage(vm, now(), why, time_ms);
  lose_memory(vm, now(), why);
  leave_files(vm, false);
  vm.set_generation(vm.generation() + 1);
  vm.set_node(0);
  vm.set_pid(0);
  const bool stopped = vm.desired() == pb::DESIRED_STOPPED;
  enter_phase(vm, now(), stopped ? pb::PHASE_STOPPED : pb::PHASE_PENDING);
  set_why(vm, now(), why);
  emit_event(vm, now(), why);
}

/// Handles a report that the last in-sync replica is out of date too, for example after all nodes
/// were restored from backups. The replicas must then be compared to find the newest. Returns false
/// if `change` is not such a report.
bool replica_commands::mark_all_replicas_uncertain(const pb::Vm& old,
                                                   const pb::CopiesChange& change,
                                                   pb::Vm& vm) const {
  const bool gives_up = change.what() == pb::CopiesChange::OUT && change.copy() == change.node() &&
                        (level() < damage_level || change.failure().empty());
  const auto is_other_good = [&](const auto& c) { return c.node() != old.node() && is_in_sync(c); };
  if (level() < restored_replicas_level || !gives_up || change.node() != old.node() ||
      old.node() == 0 || change.generation() != old.copies_generation() ||
      is_newest_replica_unknown(old) || !is_in_sync_on(old, node_id{old.node()}) ||
      std::ranges::any_of(old.disks(0).copies(), is_other_good))
    return false;
  vm = old;
  mark_replicas_uncertain(vm, old.copies_generation() + 1);
  return true;
}

void replica_commands::change(const pb::CopiesChange& change, pb::Answer& answer) {
  if (change.what() == pb::CopiesChange::DAMAGE && level() >= evidence_level)
    return apply_damage_report(*this, change, answer);
  if (!change.disk().empty()) return change_detached_replica(*this, change, answer);
  const auto old = find(change.vm(), change.deleted());
  if (!old) return refuse(answer, errc::not_found, "there is no VM " + std::to_string(change.vm()));
  if (change.what() == pb::CopiesChange::HAND_OVER && level() >= live_migration_level)
    return apply_handover(*this, *old, change, answer);
  const bool is_idle = level() >= replica_repair_level && change.incarnation() != 0;
  if (is_idle && node_gone_reason(vms_and_nodes, change.node(), change.incarnation()).code() !=
                     reason::NOTHING)
    return refuse(answer, errc::conflict,
                  node_label(change.node()) + " is not up with that incarnation");
  pb::Vm next = *old;
  if (!is_idle && mark_all_replicas_uncertain(*old, change, next)) {
    leave_stale_replica(next, make_reason(reason::COPIES_OLDER, {old->node()}));
    vms_and_nodes.put_vm(std::move(next));
    answer.mutable_done();
    return;
  }
  // First, because a replica that is in sync again has no details.
  bool is_map_discarded = false;
  if (level() >= transfers_level)
    for (auto& disk : *next.mutable_disks())
      is_map_discarded |= record_resync_details(disk, change, time_ms);
  const auto done = is_idle ? change_idle_replicas(next, change, time_ms, level())
                            : change_replicas(next, change, time_ms);
  if (!done) return refuse(answer, done.error().code, done.error().message);
  if (const auto* target = replica_on(*old, node_id{change.copy()});
      change.what() == pb::CopiesChange::IN_SYNC && target != nullptr && target->stamp() == 0)
    for (auto& disk : *next.mutable_disks())
      inherit_damage(vms_and_nodes.inventory(), disk, node_id{change.node()},
                     node_id{change.copy()});
  for (int i = 0; i < next.disks_size(); ++i)
    for (auto& event : record_copy_findings(*this, old->disks(i), *next.mutable_disks(i),
                                            static_cast<std::uint32_t>(i), change))
      emit_event(next, now(), std::move(event));
  if (is_map_discarded) emit_event(next, now(), discarded_map_reason(change));
  if (change.what() == pb::CopiesChange::REFIT)
    apply_disk_changes(*this, next);
  else if (old->has_verifying() && !next.has_verifying())
    conclude_verification(*this, next);
  else if (change.what() == pb::CopiesChange::OUT && change.copy() == old->node() &&
           change.diskless())
    continue_without_drive(next, reason_to_leave(change, level()));
  else if (change.what() == pb::CopiesChange::OUT && change.copy() == old->node())
    leave_stale_replica(next, reason_to_leave(change, level()));
  else if (auto event = event_for_replica_change(change); event.code() != reason::NOTHING)
    emit_observation(next, now(), std::move(event));
  // A cold migration can proceed: a new generation makes the source node stop the VM.
  if (!is_leaving(*old) && is_leaving(next)) next.set_generation(old->generation() + 1);
  if (moves_in_place(next)) announce_finished_moves(next);
  store(std::move(next), change.deleted(), answer);
}

void replica_commands::announce_finished_moves(pb::Vm& vm) const {
  for (const auto& disk : vm.disks())
    if (disk.has_live_move() && has_finished_moving(vm, disk))
      emit_event(vm, now(), make_reason(reason::POOL_MOVE_DONE, {}, {shown_pool(disk.pool())}));
}

/// Otherwise a replica goes only if it is surplus, or if its node has left the cluster.
bool replica_commands::is_rebuilt_in_place(const pb::Vm& vm, node_id dropped) const {
  const auto node = vms_and_nodes.node(dropped);
  return node && node->state() != pb::NODE_LEFT && moves_in_place(vm) && !has_extra_replica(vm);
}

/// Asks the node to delete a dropped replica. Another replica has all of the data.
void replica_commands::delete_replica_files(const pb::Vm& vm, node_id node) {
  std::vector<std::string> ids;
  for (const auto& disk : vm.disks())
    if (!disk.id().empty())
      ids.push_back(encode_replica_removal(disk.id(), vm.copies_generation()));
  request_removals(vms_and_nodes, {{node, std::move(ids)}});
}

void replica_commands::place(const pb::CopyPlace& request, pb::Answer& answer) {
  if (!request.disk().empty()) return place_detached_replica(*this, request, answer);
  const auto old = find(request.vm(), request.deleted());
  if (!old)
    return refuse(answer, errc::not_found, "there is no VM " + std::to_string(request.vm()));
  if (request.add() != 0 && !vms_and_nodes.is_present(node_id{request.add()}))
    return refuse(answer, errc::conflict,
                  node_label(request.add()) + worded(" is not up", " is not there"));
  if (is_in_trash(request.deleted()) && request.add() != 0 &&
      vms_and_nodes.node(node_id{request.add()})->trash_size() >= node_trash_max)
    return refuse(answer, errc::conflict, "the trash of " + node_label(request.add()) + " is full");
  if (level() >= rescue_level && !old->disks().empty() && old->disks(0).copies().empty())
    return refuse(answer, errc::conflict, "it has no replica to copy");
  pb::Vm next = *old;
  if (request.has_turn() && level() >= links_level) {
    for (auto& disk : *next.mutable_disks()) record_turn(disk, request, time_ms);
    return store(std::move(next), request.deleted(), answer);
  }
  if (request.verify() && level() >= evidence_level) {
    if (request.generation() != next.copies_generation() || !can_be_verified(next, level()))
      return refuse(answer, errc::conflict, "its replicas have changed in the meantime");
    verify_before_drop(*this, next);
    return store(std::move(next), request.deleted(), answer);
  }
  const node_id dropped{request.drop()};
  const bool is_rebuilt = is_rebuilt_in_place(next, dropped);
  // Another replica may have become unusable since the request was made.
  if (is_rebuilt && next_live_move_step(vms_and_nodes.inventory(), next).rebuilt_replica != dropped)
    return refuse(answer, errc::conflict, "the replica cannot be rebuilt now");
  if (dropped && level() >= damage_level) {
    bool must_read = false;
    for (auto& disk : *next.mutable_disks())
      must_read = forget_read_if_void(disk, next.verified(), request.drop(), time_ms) || must_read;
    if (must_read) return store(std::move(next), request.deleted(), answer);
    // A drive may have failed since the request was made.
    if (!has_readable_replica(vms_and_nodes.inventory(), next, dropped))
      return refuse(answer, errc::conflict, "no other replica is usable");
    if (dropped.value() == next.node() && can_leave_node(next, level()) &&
        usability_of(vms_and_nodes.inventory(), next, dropped) == pb::Disk::POOL_UNAVAILABLE) {
      leave_files(next, false);
      next.set_generation(next.generation() + 1);
      next.set_node(0);
    }
  }
  if (const auto done = place_replica(next, request, time_ms, vms_and_nodes.inventory()); !done)
    return refuse(answer, done.error().code, done.error().message);
  if (is_rebuilt)
    emit_event(next, now(), make_reason(reason::POOL_MOVE_REBUILDS, {dropped.value()}));
  else
    add_replicas(vms_and_nodes.inventory(), next, time_ms);
  pb::Vm needed = next;  // the work directory of a VM in the trash must still be deleted
  if (is_in_trash(request.deleted())) needed.set_uuid(next.disks(0).id());
  for (const auto& replica : next.disks(0).copies())
    if (replica_on(*old, node_id{replica.node()}) == nullptr)
      withdraw_removals(vms_and_nodes, needed, node_id{replica.node()});
  if (dropped && replica_on(next, dropped) == nullptr) delete_replica_files(next, dropped);
  announce_finished_moves(next);
  store(std::move(next), request.deleted(), answer);
}

void replica_commands::move(const pb::ReplicaMove& request, pb::Answer& answer) {
  const auto tenant = tenant_or_default(request.tenant());
  const auto old = vms_and_nodes.vm(tenant, request.name());
  if (!old) return no_such_vm(tables, answer, tenant, request.name());
  const auto& in = vms_and_nodes.inventory();
  const node_id from{request.from()};
  const node_id to{request.to()};
  if (!has_settled_replicas(in, *old) || replica_on(*old, from) == nullptr ||
      request.from() == old->node())
    return refuse(answer, errc::invalid_state,
                  "VM " + quote(request.name()) + " has no replica on " +
                      node_label(request.from()) + " that can move now");
  pb::Vm next = *old;
  if (!suits_replica(in, next, to) || !begin_replica_move(in, next, from, to, time_ms))
    return refuse(
        answer, errc::unplaceable,
        node_label(request.to()) + " cannot take a replica of VM " + quote(request.name()));
  withdraw_removals(vms_and_nodes, next, to);
  emit_event(next, now(),
             make_reason(reason::TOLD_TO_MOVE_REPLICA, {request.from(), request.to()}));
  store(std::move(next), {}, answer);
}

}  // namespace

const rule_set& replica_rules() {
  using c = pb::Command;
  static const rule_set replicas{
      .commands = {{c::kCopiesChangeFieldNumber, 1, proposer::node, size_check::not_needed,
                    replica_effect::sync, data_flow::none, needs::nodes_only,
                    run<&c::copies_change, &replica_commands::change>},
                   {c::kCopyPlaceFieldNumber, 1, proposer::node, size_check::not_needed,
                    replica_effect::place, data_flow::none, needs::nodes_only,
                    run<&c::copy_place, &replica_commands::place>},
                   {c::kReplicaMoveFieldNumber, maintenance_level, proposer::client,
                    size_check::not_needed, replica_effect::place, data_flow::within_tenant,
                    needs::operator_of_all, run<&c::replica_move, &replica_commands::move>},
                   {c::kVmMoveFieldNumber, 1, proposer::client, size_check::not_needed,
                    replica_effect::migrate, data_flow::within_tenant, needs::tenant_operator,
                    run<&c::vm_move, migrate_vm>},
                   {c::kNodeDrainFieldNumber, 1, proposer::client, size_check::not_needed,
                    replica_effect::migrate, data_flow::none, needs::operator_of_all,
                    run<&c::node_drain, drain_node>}},
      .queries = {{.field = pb::Query::kMovePlanFieldNumber,
                   .needs = needs::vm_viewer,
                   .answer = reply<&pb::Query::move_plan, plan_migration>}}};
  return replicas;
}

}  // namespace blixard::state
