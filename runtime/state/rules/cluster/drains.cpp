// See drains.hpp.
#include "runtime/state/rules/cluster/drains.hpp"

#include <algorithm>
#include <array>
#include <set>
#include <utility>
#include <vector>

#include "messages/domain/drains.hpp"
#include "messages/domain/idle_disks.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/vm_health.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/describe/drains.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/majority.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/placement/mobility.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/maintenance.hpp"
#include "runtime/state/rules/cluster/settings.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/data/rollback.hpp"
#include "runtime/state/rules/network/services.hpp"
#include "runtime/state/tables/machine.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr plan_options target_only{.listed_max = 1, .rejected_max = 0};
/// After a drain, the time that its node's replicas have to begin catching up.
constexpr std::int64_t catch_up_grace_ms = 60'000;

/// Returns the reason that node_binding_text() reports, encoded as the number for IS_BOUND.
std::uint64_t binding_code(const pb::Vm& vm) {
  if (vm.spec().placement().node() == vm.node()) return 0;
  if (vm.has_suspension()) return 3;
  return can_be_replicated(vm) ? 2 : 1;
}

/// Returns true if the VM's disks are not on the node and cannot be copied there.
bool lacks_its_disk_on(const inventory& in, const pb::Vm& vm, node_id node) {
  return must_start_to_replicate(vm, in.level) && !is_in_sync_on(vm, node);
}

bool is_desired_up(const pb::Vm& vm) {
  return vm.desired() == pb::DESIRED_RUNNING || vm.desired() == pb::DESIRED_PAUSED;
}

bool has_failed(const pb::Vm& vm) {
  return vm.phase() == pb::PHASE_FAILED || vm.health() == pb::HEALTH_UNWELL;
}

bool had_failed_before(const pb::Node& node, const pb::Vm& vm) {
  return std::binary_search(node.drained_down().begin(), node.drained_down().end(), vm.id());
}

/// Records the VMs that had already failed, so that the drain does not wait for them to be healthy.
void record_failed_vms(const fleet& all, pb::Node& node) {
  node.clear_drained_down();
  for (const auto id : node.drained())
    if (const auto vm = all.vm(vm_id{id}); vm && has_failed(*vm)) node.add_drained_down(id);
}

/// Records the node's VMs in `drained`. VMs that left in a drain that is still in effect, or that
/// have not returned yet, stay on the list.
void remember_vms(const fleet& all, pb::Node& node) {
  auto ids = all.vms_on(node_id{node.id()});
  if (node.draining() || node.returning() || node.evacuating())
    for (const auto id : node.drained())
      if (all.vm(vm_id{id})) ids.put(vm_id{id});
  node.clear_drained();
  for (const vm_id id : ids) node.add_drained(id.value());
  record_failed_vms(all, node);
}

void cancel_drain_migration(const command_context& w, const pb::Vm& vm) {
  pb::VmMove stay;
  stay.set_tenant(vm.spec().tenant());
  stay.set_name(vm.spec().name());
  pb::Answer ignored;
  migrate_vm(w, stay, ignored);
}

/// A disk that has yet to be created or rolled back cannot be copied, and need not be.
void release_unwritten_disks(const command_context& w, node_id node) {
  for (const vm_id id : w.vms_and_nodes.by<node_index>().with_files_on(node)) {
    const auto old = w.vms_and_nodes.vm(id);
    if (!is_released_by_drain(*old, w.level()) || replica_on(*old, node) == nullptr) continue;
    pb::Vm vm = *old;
    request_removals(w.vms_and_nodes, recreate_disks(w, vm));
    vm.set_generation(vm.generation() + 1);
    w.vms_and_nodes.put_vm(std::move(vm));
  }
}

/// Ends the drain task. Migrations back to the node that are in progress are cancelled.
void end_drain(const command_context& w, pb::Node& node, reason::Code how,
               const reason& cause = {}) {
  emit_task_event(w, drain_task_of(node), how, cause);
  if (node.returning())
    for (const auto id : node.drained())
      if (const auto vm = w.vms_and_nodes.vm(vm_id{id});
          vm && vm->move_to() != 0 && vm->move().part_of() == node.drain().index())
        cancel_drain_migration(w, *vm);
  if (node.returning()) node.clear_live_only();
  node.clear_drain();
  node.clear_returning();
}

/// Undoes a drain. Only VMs that are on other nodes stay on the list; with `back`, they start to
/// return.
void undrain(const command_context& w, pb::Node& node, bool back) {
  if (node.returning() && back) return;
  if (node.has_drain()) end_drain(w, node, reason::TASK_CANCELLED);
  auto& ids = *node.mutable_drained();
  const auto is_not_away = [&](std::uint64_t drained) {
    const auto vm = w.vms_and_nodes.vm(vm_id{drained});
    return !vm || vm->node() == node.id();
  };
  ids.erase(std::remove_if(ids.begin(), ids.end(), is_not_away), ids.end());
  record_failed_vms(w.vms_and_nodes, node);
  node.set_returning(back && !ids.empty());
  if (node.returning()) begin_drain(w, node, static_cast<std::uint64_t>(ids.size()));
}

/// Returns true if everything that the drain removes has left the node.
bool is_vacated(const command_context& w, const node_usage& n) {
  const auto& all = w.vms_and_nodes;
  if (n.info->keeps_replicas())
    return std::ranges::none_of(all.vms_on(n.id),
                                [&](vm_id id) { return needs_its_host(*all.vm(id)); });
  return is_empty(n) && snapshots_awaited_by_drain(
                            all.inventory(), std::get<image_table>(w.tables.all).items(), n.id)
                            .empty();
}

void set_keep_replicas(const command_context& w, const pb::NodeDrain& request, pb::Node& node) {
  const std::int64_t keep_ms = std::int64_t{request.keep_replicas_seconds()} * 1000;
  node.set_keeps_replicas(request.drain() && keep_ms != 0);
  node.clear_live_only();
  if (request.drain())
    node.set_awaited_until_ms(keep_ms == 0 ? 0 : w.time_ms + keep_ms);
  else
    return_to_service(w, node);
}

std::uint64_t count_leaving_vms(const fleet& all, const pb::Node& node) {
  const node_id id{node.id()};
  if (!node.keeps_replicas()) return vm_count_on(*all.inventory().find(id));
  return static_cast<std::uint64_t>(std::ranges::count_if(
      all.vms_on(id), [&](vm_id each) { return needs_its_host(*all.vm(each)); }));
}

void update_drain(const command_context& w, const node_usage& n) {
  const auto is_outstanding = [&](std::uint64_t id) {
    const auto vm = w.vms_and_nodes.vm(vm_id{id});
    return vm && is_awaited(*n.info, *vm) && !injected(bug::drain_ends_early);
  };
  const bool is_done = is_vacated(w, n) &&
                       std::ranges::none_of(n.info->drained(), is_outstanding) &&
                       !is_releasing_address(w.tables, n.id);
  if (!is_done && n.info->draining()) return;
  pb::Node node = *n.info;
  if (is_done)
    end_drain(w, node, reason::TASK_DONE);
  else if (node.state() == pb::NODE_LEFT)
    end_drain(w, node, reason::TASK_FAILED, make_reason(reason::NODE_REMOVED, {node.id()}));
  else
    end_drain(w, node, reason::TASK_CANCELLED);
  w.vms_and_nodes.put_node(std::move(node));
}

/// Returns true if the node gave up on the VM after the return began, and the VM has no node yet.
bool has_given_up(const pb::Node& node, const pb::Vm& vm) {
  return vm.node() == 0 && !vm.gave_up().empty() && *vm.gave_up().rbegin() == node.id() &&
         !vm.events().empty() && vm.events().rbegin()->index() > node.drain().index();
}

reason vm_reason(const pb::Vm& vm, const reason& why) {
  return because(make_reason(reason::WAITS_FOR_VM, {}, {vm.spec().tenant(), vm.spec().name()}),
                 why);
}

/// The status of the VMs that should return to a node.
struct return_status {
  std::vector<std::uint64_t> left;  // VMs that are not yet back and running
  reason first_stuck;
  reason failure;             // set if a previously healthy VM fails to run on the node
  bool can_progress = false;  // at least one VM can still return
};

return_status return_status_of(const fleet& all, const pb::Node& node) {
  return_status out;
  out.can_progress = node.state() != pb::NODE_READY;  // the node's capacity is not known yet
  for (const auto id : node.drained()) {
    const auto vm = all.vm(vm_id{id});
    if (!vm || vm->desired() == pb::DESIRED_DELETED) continue;
    const bool is_elsewhere = vm->node() != node.id() && vm->node() != 0;
    if (!is_elsewhere && !is_awaited(node, *vm)) continue;
    if (has_given_up(node, *vm)) {
      if (had_failed_before(node, *vm)) continue;
      out.failure = vm_reason(*vm, make_reason(reason::HAS_LEFT, {node.id(), 1U}));
    }
    out.left.push_back(id);
    if (out.can_progress) continue;
    const auto why = is_elsewhere && vm->move_to() == 0
                         ? return_blocker(all.inventory(), *vm, node_id{node.id()})
                         : reason{};
    out.can_progress = why.code() == reason::NOTHING;
    if (out.first_stuck.code() == reason::NOTHING) out.first_stuck = vm_reason(*vm, why);
  }
  return out;
}

/// Ends a return that cannot make progress, because nobody expects a VM to migrate weeks later when
/// capacity becomes free. Also ends it if the node gives up on a VM; otherwise the VM would be
/// migrated back every time it runs elsewhere.
void update_return(const command_context& w, const pb::Node& before) {
  const auto seen = return_status_of(w.vms_and_nodes, before);
  const bool is_wanted = !before.cordoned() && !before.removed();
  const bool is_harmful = seen.failure.code() != reason::NOTHING;
  if (is_wanted && !is_harmful && seen.can_progress &&
      std::ssize(seen.left) == before.drained_size())
    return;
  pb::Node node = before;
  node.mutable_drained()->Assign(seen.left.begin(), seen.left.end());
  if (seen.left.empty())
    end_drain(w, node, reason::TASK_DONE);
  else if (!is_wanted)
    end_drain(w, node, reason::TASK_CANCELLED);
  else if (is_harmful)
    end_drain(w, node, reason::TASK_FAILED, seen.failure);
  else if (!seen.can_progress)
    end_drain(w, node, reason::TASK_FAILED, seen.first_stuck);
  w.vms_and_nodes.put_node(std::move(node));
}

drain_target any_drain_target_of(const inventory& in, const pb::Vm& vm) {
  drain_target out;
  if (!node_binding_text(vm, in.level).empty()) {
    out.stays = make_reason(reason::IS_BOUND, {binding_code(vm)});
    return out;
  }
  out.plan = choose_migration_target(in, vm, target_only);
  const node_id to{out.plan.node()};
  const auto& replicas = (vm.disks().empty() ? pb::Disk::default_instance() : vm.disks(0)).copies();
  const auto damaged = std::ranges::find_if(replicas, [&](const pb::Disk::Copy& c) {
    return would_migrate_to_damage(in, vm, node_id{c.node()});
  });
  if (!to && damaged != replicas.end())
    out.stays = make_reason(reason::HAS_DAMAGED_REPLICA, {damaged->node()});
  else if (!to && is_draining_only_vms(*in.find(node_id{vm.node()})->info) && !vm.disks().empty())
    out.stays = make_reason(reason::NO_REPLICA_NODE, {vm.disks(0).copies_size() < 2 ? 1U : 0U});
  else if (!to)
    out.stays = make_reason(reason::FITS_NOWHERE);
  else if (lacks_its_disk_on(in, vm, to))
    out.stays = make_reason(reason::NO_ROOM_BY_COPY);
  else
    out.to = to;
  return out;
}

}  // namespace

void return_to_service(const command_context& w, pb::Node& node) {
  node.set_awaited_until_ms(std::min(node.awaited_until_ms(), w.time_ms + catch_up_grace_ms));
  dismiss_failed_maintenance(w, node_id{node.id()});
}

std::uint32_t moves_at_once(const pb::ClusterSettings& settings) noexcept {
  if (injected(bug::drain_without_bound)) return max_migrations_limit;
  return settings.has_moves_at_once() ? settings.moves_at_once() : default_max_migrations;
}

std::uint32_t shutdown_drain_seconds(const pb::ClusterSettings& settings) noexcept {
  return settings.has_shutdown_drain_seconds() ? settings.shutdown_drain_seconds()
                                               : default_shutdown_drain_seconds;
}

drain_target drain_target_of(const inventory& in, const pb::Vm& vm) {
  const bool is_live_only = in.find(node_id{vm.node()})->info->live_only();
  return is_live_only ? live_drain_target_of(in, vm) : any_drain_target_of(in, vm);
}

drain_target live_drain_target_of(const inventory& in, const pb::Vm& vm) {
  auto out = any_drain_target_of(in, vm);
  if (!out.to) return out;
  const auto cold = cold_migration_reason(vm, *in.find(node_id{vm.node()})->info,
                                          *in.find(out.to)->info, in.level);
  if (cold.code() == reason::NOTHING) return out;
  out.to = {};
  out.stays = because(make_reason(reason::NEEDS_RESTART), cold);
  return out;
}

node_id evacuation_target_of(const inventory& in, const pb::Vm& vm) {
  const auto& from = *in.find(node_id{vm.node()})->info;
  if (vm.spec().on_host_stop() != pb::HOST_STOP_MOVE || !can_ever_migrate_live(vm, from, in.level))
    return {};
  const auto to = drain_target_of(in, vm).to;
  return to && can_migrate_live(in, vm, to) ? to : node_id{};
}

reason return_blocker(const inventory& in, const pb::Vm& vm, node_id home) {
  const auto cannot = [&](std::uint64_t how) {
    return make_reason(reason::CANNOT_RETURN, {home.value(), how});
  };
  if (!node_binding_text(vm, in.level).empty() || !is_healthy(*in.find(node_id{vm.node()})->info))
    return cannot(1);
  if (lacks_its_disk_on(in, vm, home)) return cannot(2);
  if (would_migrate_to_damage(in, vm, home))
    return make_reason(reason::HAS_DAMAGED_REPLICA, {home.value()});
  // A guest that is still starting may be able to migrate live in a moment.
  const bool has_started = vm.phase() == pb::PHASE_RUNNING || vm.phase() == pb::PHASE_PAUSED;
  if (in.find(home)->info->live_only() && has_started && !vm.has_arrival() &&
      !can_migrate_live(in, vm, home))
    return cannot(3);
  const std::array replica_nodes{home.value()};
  plan_options options;
  if (is_in_sync_on(vm, home)) options.locations = replica_nodes;
  return fits(in, with_effective_spec(vm).spec(), home, options) ? reason{} : cannot(0);
}

bool is_released_by_drain(const pb::Vm& vm, std::uint32_t level) {
  // The disks also count as open while they await their image, but then without an opener.
  const bool was_opened = vm.disks_open() && vm.disks_opener() != 0;
  const bool has_never_run = vm.phase() == pb::PHASE_STOPPED && !vm.has_suspension() &&
                             !was_opened && !is_newest_replica_unknown(vm) &&
                             std::ranges::all_of(vm.disks(), is_unwritten);
  return awaits_rollback(vm) ||
         (level >= workflows_level && has_never_run && must_start_to_replicate(vm, level));
}

bool is_awaited(const pb::Node& node, const pb::Vm& vm) {
  if (!is_desired_up(vm)) return false;
  if (vm.has_arrival()) return true;
  if (is_running_healthy(vm) || vm.phase() == pb::PHASE_PAUSED) return false;
  return !has_failed(vm) || !had_failed_before(node, vm);
}

reason awaited_reason(const pb::Vm& vm) {
  return make_reason(reason::HAS_LEFT, {vm.node(), has_failed(vm) ? 1U : 0U});
}

bool can_evacuate(const machine& m, node_id node) {
  const auto in = m.inventory();
  const auto can_leave = [&](const auto& vm) {
    return vm->move_to() != 0 ? vm->moving().live() : evacuation_target_of(*in, *vm) != node_id{};
  };
  // An arriving VM opens its disks on the target, and would have to wait for the replica here.
  const auto arrives = [&](std::uint64_t id) {
    const auto vm = m.vm(vm_id{id});
    return vm && vm->has_arrival() && vm->arrival().moved().from() == node.value();
  };
  const auto self = m.node(node);
  return self && (std::ranges::any_of(m.vms_on(node), can_leave) ||
                  std::ranges::any_of(self->drained(), arrives));
}

void drain_node(const command_context& w, const pb::NodeDrain& request, pb::Answer& answer) {
  auto& all = w.vms_and_nodes;
  const node_id id{request.node()};
  const auto old = all.node(id);
  if (!old || old->state() == pb::NODE_LEFT)
    return refuse(answer, errc::not_found, "there is no node " + to_string(id), "see `node list`");
  const auto keep_seconds = w.level() >= maintenance_level ? request.keep_replicas_seconds() : 0;
  if (keep_seconds > keep_replicas_max_seconds)
    return refuse(answer, errc::invalid_argument, "replicas can be kept for at most 7 days");
  if (w.level() >= rollback_level && request.drain() && keep_seconds == 0)
    release_unwritten_disks(w, id);
  pb::Node next = *all.node(id);
  if (w.level() >= maintenance_level) set_keep_replicas(w, request, next);
  if (w.level() >= drains_level && request.drain()) {
    remember_vms(all, next);
    if (next.returning()) end_drain(w, next, reason::TASK_CANCELLED);
    if (!next.has_drain()) begin_drain(w, next, count_leaving_vms(all, next));
  } else if (w.level() >= drains_level) {
    undrain(w, next, request.back());
  }
  if (w.level() >= drain_times_level && request.drain() != next.draining())
    next.set_draining_since_ms(request.drain() ? w.time_ms : 0);
  next.set_draining(request.drain());
  all.put_node(std::move(next));
  if (!request.drain()) {
    const auto here = all.vms_on(id);  // VMs that have not left yet stay
    for (const vm_id each : here)
      if (const auto vm = all.vm(each); vm->move_to() != 0) cancel_drain_migration(w, *vm);
  }
  pb::NodeCordon cordon;
  cordon.set_node(id.value());
  cordon.set_cordon(request.drain());
  cordon_node(w, cordon, answer);
}

bool validate_drain_migration(const command_context& w, const pb::Vm& vm, const pb::VmMove& request,
                              pb::Answer& answer) {
  const auto reject = [&](const char* why) {
    refuse(answer, errc::conflict, why);
    return false;
  };
  const auto& all = w.vms_and_nodes;
  const node_id id{request.for_node()};
  const auto node = all.node(id);
  if (!node) return reject("there is no such node");
  const bool is_wanted = vm.node() == id.value() ? node->draining() || node->evacuating()
                                                 : node->returning() && request.to() == id.value();
  if (!is_wanted || vm.move_to() != 0) return reject("the drain no longer needs this migration");
  const auto is_migrating = [&](auto each) {
    const auto other = all.vm(vm_id{each});
    return other && other->move_to() != 0 && (other->node() == id.value()) != node->returning();
  };
  const auto in_progress = node->returning() ? std::ranges::count_if(node->drained(), is_migrating)
                                             : std::ranges::count_if(all.vms_on(id), is_migrating);
  return std::cmp_less(in_progress, moves_at_once(settings_of(w.tables))) ||
         reject("the limit of parallel migrations (--max-migrations) is reached");
}

stay_for reason_to_stay(const machine& m, node_id self, const node_observer& observer) {
  const auto in = m.inventory();
  if (in->level < host_shutdown_level) return stay_for::nothing;
  const auto has_guest = [](int phase) {
    return phase >= pb::PHASE_SCHEDULED && phase <= pb::PHASE_STOPPING;
  };
  pb::Forecast without;
  auto most_urgent = stay_for::nothing;
  bool has_open_replica = false;
  in->nodes.for_each([&](const node_usage& n) {
    if (n.id == self || n.info->shuts_down() || n.info->state() == pb::NODE_DOWN)
      without.add_off(n.id.value());
    if (n.id == self || !is_healthy(*n.info)) return;
    for (int phase = 0; phase < pb::Phase_ARRAYSIZE; ++phase)
      if (has_guest(phase) && n.vms.at(static_cast<std::size_t>(phase)) != 0)
        most_urgent = std::max(most_urgent, n.info->shuts_down() ? stay_for::stopping_guests
                                                                 : stay_for::running_guests);
    if (!n.info->shuts_down()) return;
    for (const auto& vm : m.vms_on(n.id))
      has_open_replica = has_open_replica || (has_guest(vm->phase()) && is_in_sync_on(*vm, self));
  });
  if (has_open_replica) return stay_for::stopping_guests;
  voters{*in, observer}.count(without);
  const bool needs_vote =
      observer(self).votes && (!describe::has_majority(without) || !without.cut_off().empty());
  return needs_vote ? most_urgent : stay_for::nothing;
}

void begin_host_shutdown(const command_context& w, node_id id) {
  auto& all = w.vms_and_nodes;
  pb::Node node = *all.node(id);
  if (w.level() < host_shutdown_level || node.shuts_down()) return;
  node.set_shuts_down(true);
  all.put_node(std::move(node));
  std::vector<vm_ptr> incoming;
  all.vms().for_each([&](const vm_item& i) {
    if (i.vm->move_to() == id.value()) incoming.push_back(i.vm);
  });
  for (const auto& vm : incoming) cancel_drain_migration(w, *vm);
}

void evacuate(const command_context& w, node_id id, bool on) {
  auto& all = w.vms_and_nodes;
  pb::Node node = *all.node(id);
  if (w.level() < drains_level || node.evacuating() == on) return;
  if (on) {
    remember_vms(all, node);
    if (node.returning()) end_drain(w, node, reason::TASK_CANCELLED);
    emit_event(w, {"node", {}, {}, id.value()}, make_reason(reason::NODE_EVACUATES));
  }
  node.set_evacuating(on);
  all.put_node(std::move(node));
  const auto here = all.vms_on(id);
  for (const vm_id each : here) {
    const auto vm = all.vm(each);
    if (on && vm->moving().max_downtime_ms() != 0) {
      pb::Vm next = *vm;
      next.mutable_moving()->set_urgent(true);
      all.put_vm(std::move(next));
    }
    // The guests shut down now. That completes any cold migration whose disks are on the target.
    if (!on && vm->move_to() != 0 && !is_leaving(*vm)) cancel_drain_migration(w, *vm);
  }
}

void carry_over_drain(const pb::Node* old, pb::Node& now) {
  const pb::Node& known = old == nullptr ? pb::Node::default_instance() : *old;
  now.clear_drain();
  if (known.has_drain()) *now.mutable_drain() = known.drain();
  *now.mutable_drained() = known.drained();
  *now.mutable_drained_down() = known.drained_down();
  now.set_returning(known.returning());
  now.set_keeps_replicas(known.keeps_replicas());
  now.set_awaited_until_ms(known.awaited_until_ms());
  now.set_live_only(known.live_only());
  now.set_draining_since_ms(known.draining_since_ms());
  now.clear_evacuating();
  now.clear_shuts_down();
  const bool has_restarted =
      known.power_off() == pb::Node::PLANNED && known.incarnation() != now.incarnation();
  now.set_power_off(has_restarted ? pb::Node::RESTARTED : known.power_off());
}

void update_drains(const command_context& w) {
  const auto& drains = w.vms_and_nodes.drains();
  for (const node_id id : std::vector(drains.begin(), drains.end())) {
    const node_usage n = *w.vms_and_nodes.inventory().find(id);
    if (n.info->returning())
      update_return(w, *n.info);
    else
      update_drain(w, n);
  }
}

}  // namespace blixard::state
