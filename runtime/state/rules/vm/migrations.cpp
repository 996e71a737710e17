// See migrations.hpp.
#include "runtime/state/rules/vm/migrations.hpp"

#include <algorithm>
#include <array>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/drains.hpp"
#include "messages/domain/error_details.hpp"
#include "messages/domain/idle_disks.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/domain/vm_stops.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/migration_state.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/placement/mobility.hpp"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/cluster/settings.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/data/files.hpp"
#include "runtime/state/rules/data/rollback.hpp"
#include "runtime/state/rules/vm/allowed.hpp"
#include "runtime/state/rules/vm/spec.hpp"

namespace blixard::state {
namespace {

/// Cap on reported downtime. A larger value can only be an error on the node.
constexpr std::uint64_t reported_downtime_max_ms = std::uint64_t{24} * 3'600'000;

constexpr std::uint32_t default_downtime_limit_ms = 1000;
/// The handover alone takes about as long as the lowest limit. QEMU accepts up to 2,000 s.
constexpr std::uint32_t downtime_limit_min_ms = 100;
constexpr std::uint32_t downtime_limit_max_ms = 1'800'000;

std::string node_text(std::uint64_t id) { return "node " + std::to_string(id); }

/// Returns the hint for the obstacle that node_binding_text() reports.
std::string migration_obstacle_hint(const pb::Vm& vm, std::uint32_t level) {
  if (vm.spec().placement().node() != 0)
    return spec_wording(level, "only a VM that is not pinned with --node can migrate",
                        "one that was created without --node can move");
  if (vm.has_suspension()) return "`vm resume " + vm.spec().name() + "` first";
  if (can_be_replicated(vm))
    return "`vm start " + vm.spec().name() +
           spec_wording(level, "` first: a replica is created while the VM runs",
                        "` first: a copy is made while it runs");
  if (!vm.spec().qemu().disk_image().empty())
    return spec_wording(level,
                        "add the disk file as an image with `image add NAME FILE`; a VM that is "
                        "created with --image can migrate",
                        "`image add NAME FILE` makes an image of it; the disk of a VM that was "
                        "created with --image can move");
  return spec_wording(level,
                      "a process keeps its data in its work directory, which cannot be replicated",
                      "what a process writes is in its folder");
}

/// Returns true if the VM fits on node `to`, whether or not that node already has a replica.
bool fits_on_target(const inventory& in, const pb::Vm& vm, node_id to) {
  const std::array location{to.value()};
  plan_options options;
  if (is_in_sync_on(vm, to)) options.locations = location;
  return fits(in, vm.spec(), to, options) ||
         (vm.outgrown() && fits(in, with_effective_spec(vm).spec(), to, options));
}

/// Explains why node `to` cannot take the VM, as a message suffix: ": needs 4 GiB memory, ...".
std::string target_objections_text(const inventory& in, const pb::Vm& vm, node_id to) {
  const std::array location{to.value()};
  plan_options options;
  if (is_in_sync_on(vm, to)) options.locations = location;
  const auto demands = make_request(in, vm.spec(), options);
  std::vector<objection> objections;
  find_objections(demands, *in.find(to), &objections);
  pb::NodeReason reasons;
  describe(demands, *in.find(to), objections, reasons);
  std::string out;
  for (const auto& why : reasons.why())
    out += (out.empty() ? ": " : "; ") + describe::sentence_for(why, in.level, names_of(in));
  return out;
}

/// Chooses the target node and between live and cold migration. Does not change the state.
class migration_planner {
 public:
  migration_planner(const machine::tables& t, const pb::Vm& vm, const pb::VmMove& request,
                    pb::Answer& answer)
      : all_(t.vms_and_nodes), level_(t.level()), vm_(vm), request_(request), answer_(answer) {}

  /// Returns nullopt and sets the error in the answer if the VM cannot migrate.
  [[nodiscard]] std::optional<pb::MovePlan> plan() const {
    const node_id to = may_migrate() ? target() : node_id{};
    if (!to || !disk_can_reach(to)) return {};
    pb::MovePlan out;
    out.set_from(vm_.node());
    out.set_to(to.value());
    if (can_be_replicated(vm_) && !is_in_sync_on(vm_, to))
      out.set_disk_bytes(disk_bytes_of(vm_.spec()));
    auto why = cold_reason_for(to);
    out.set_live(why.code() == reason::NOTHING);
    out.set_kills(!out.live() && level_ >= host_shutdown_level && is_paused_by_node(vm_));
    out.set_is_stopped(vm_.desired() == pb::DESIRED_STOPPED);
    out.set_needs_tracking(why.code() == reason::COLD_ONE_COPY && is_live_with_tracking(to));
    if (!out.live()) *out.mutable_why() = std::move(why);
    // An emulated guest is paused for the whole transfer, and any guest for the comparison.
    if (level_ >= downtime_limit_level && out.live() && vm_.accelerator() == kvm_accelerator &&
        !request_.verify())
      out.set_max_downtime_ms(has_own_limit() ? request_.max_downtime_ms()
                                              : default_downtime_limit_ms);
    return out;
  }

  /// Returns false and sets the error in the answer if the plan conflicts with the request: the
  /// caller requires a live migration but the plan is cold, or --verify or --max-downtime cannot
  /// work.
  [[nodiscard]] bool satisfies_request(const pb::MovePlan& plan) const {
    // QEMU discards returned pages on the source node without informing the target.
    if (request_.verify() && vm_.spec().returns_memory())
      return reject(
          "returns free memory to its host, so its memory differs between source and target",
          "migrate it without --verify");
    if (plan.live()) return !has_own_limit() || check_own_limit(plan);
    if (plan.kills() && !request_.cold() && request_.for_node() == 0)
      return reject(
          "cannot migrate live, and cannot shut down while it is paused: " +
              describe::sentence_for(vm_.why(), limits::level, names_of(all_.inventory())),
          "remove the cause; with --cold the guest is killed, and boots on the target node");
    if (!request_.only_live() && !request_.verify() && !has_own_limit()) return true;
    return reject("cannot migrate live: " +
                      describe::sentence_for(plan.why(), limits::level, names_of(all_.inventory())),
                  "with --cold the VM is shut down and started on the target node");
  }

 private:
  [[nodiscard]] const std::string& name() const { return vm_.spec().name(); }
  [[nodiscard]] bool reject(const std::string& why, std::string hint) const {
    refuse(answer_, errc::invalid_state, "VM " + quote(name()) + " " + why, std::move(hint));
    return false;
  }

  [[nodiscard]] bool has_own_limit() const {
    return level_ >= downtime_limit_level && request_.max_downtime_ms() != 0;
  }
  [[nodiscard]] bool check_own_limit(const pb::MovePlan& plan) const {
    const auto limit_ms = plan.max_downtime_ms();
    if (limit_ms == 0)
      return reject(request_.verify() ? "is paused for as long as the comparison takes"
                                      : "is emulated, so it is paused for the whole transfer",
                    "migrate it without --max-downtime");
    if (limit_ms >= downtime_limit_min_ms && limit_ms <= downtime_limit_max_ms) return true;
    refuse(answer_, errc::invalid_argument, "--max-downtime must be between 100ms and 30m", {},
           {.flag = "--max-downtime"});
    return false;
  }

  [[nodiscard]] bool may_migrate() const {
    if (!check_allowed(operation::migrate, vm_, level_, answer_)) return false;
    if (vm_.node() == 0 || !all_.is_present(node_id{vm_.node()}))
      return reject(level_ < codes_level ? "does not run on a node that is there"
                                         : "is not on a node that is up",
                    "`vm start " + name() + "` places it");
    if (const auto what = node_binding_text(vm_, level_); !what.empty())
      return reject(std::string{what} + " " + node_text(vm_.node()),
                    migration_obstacle_hint(vm_, level_));
    return true;
  }

  /// Returns the requested node, or the best one if the request names none. Returns no node and
  /// sets the error in the answer if there is no usable target.
  [[nodiscard]] node_id target() const {
    const node_id to{request_.to()};
    if (to && !all_.is_present(to)) {
      refuse(answer_, errc::invalid_state,
             node_text(to.value()) + spec_wording(level_, " is not up", " is not there"),
             "see `node list`");
      return {};
    }
    const auto in = without_reservation_for(all_.inventory(), vm_);
    if (to && would_migrate_to_damage(in, vm_, to)) {
      (void)reject("has a damaged replica on " + node_text(to.value()),
                   "`disk verify " + name() + " --repair` first");
      return {};
    }
    if (to && fits_on_target(in, vm_, to)) return to;
    if (!to) {
      const auto best = choose_migration_target(in, vm_, {.listed_max = 1, .rejected_max = 0});
      if (best.node() != 0) return node_id{best.node()};
    }
    const auto subject = !to                    ? std::string{"no other node can"}
                         : level_ < codes_level ? node_text(to.value()) + " can"
                                                : node_text(to.value()) + " cannot";
    const auto why =
        to && level_ >= live_migration_level ? target_objections_text(in, vm_, to) : "";
    refuse(answer_, errc::unplaceable, subject + " take VM " + quote(name()) + why,
           "`vm explain " + name() +
               spec_wording(level_, "` shows what each node lacks", "` says what each node lacks"));
    return {};
  }

  [[nodiscard]] bool disk_can_reach(node_id to) const {
    if (is_in_sync_on(vm_, to)) return true;
    const auto* own = replica_on(vm_, node_id{vm_.node()});
    if (level_ >= damage_level && vm_.disks_open() && own != nullptr &&
        own->state() == pb::Disk::COPY_OUT)
      return reject("has lost its drive on " + node_text(vm_.node()) +
                        ", so its disks cannot be copied to " + node_text(to.value()),
                    "choose a node with an in-sync replica; `disk show " + name() + "` lists them");
    if (!must_start_to_replicate(vm_, level_)) return true;
    return reject("is stopped, and " + node_text(to.value()) +
                      spec_wording(level_, " has no in-sync replica of its disk",
                                   " has no good copy of its disk"),
                  (level_ < codes_level ? std::string{"start it"} : "`vm start " + name() + "`") +
                      spec_wording(level_, " first: a replica is created while the VM runs",
                                   " first: a copy is made while it runs"));
  }

  [[nodiscard]] reason cold_reason_for(node_id to) const {
    if (level_ < live_migration_level) return make_reason(reason::COLD_BY_LEVEL);
    if (request_.cold()) return make_reason(reason::COLD_AS_ASKED);
    // A stop has already been requested.
    if (is_leaving(vm_)) return make_reason(reason::COLD_NOT_RUNNING);
    return cold_migration_reason(vm_, *all_.node(node_id{vm_.node()}), *all_.node(to), level_);
  }

  [[nodiscard]] bool is_live_with_tracking(node_id to) const {
    pb::Vm tracked = vm_;
    tracked.mutable_spec()->set_tracks_changes(true);
    tracked.set_live(true);
    return can_migrate_live(all_.inventory(), tracked, to);
  }

  const fleet& all_;
  const std::uint32_t level_;
  const pb::Vm& vm_;
  const pb::VmMove& request_;
  pb::Answer& answer_;
};

bool is_cancel_request(const pb::Vm& vm, const pb::VmMove& request) noexcept {
  return !request.anywhere() && (request.to() == 0 || request.to() == vm.node());
}

/// Returns true for reasons for a cold migration that need no explanation in the VM's history.
bool is_obvious_cold_reason(const reason& why) noexcept {
  return why.code() == reason::COLD_AS_ASKED || why.code() == reason::COLD_PROCESS ||
         why.code() == reason::COLD_NOT_RUNNING;
}

/// Returns true if the migration belongs to a drain or a return that must not restart a guest.
bool must_stay_live(const command_context& w, const pb::VmMove& request, const pb::Vm& vm) {
  const auto node = w.vms_and_nodes.node(node_id{request.for_node()});
  return node && node->live_only() && vm.desired() != pb::DESIRED_STOPPED;
}

bool is_from_cluster(const command_context& w) {
  return w.tables.who.name().empty() && w.tables.who.from().empty();
}

void record_failed_migration(const command_context& w, pb::Vm& vm, const reason& why) {
  auto& moved = *vm.mutable_moved();
  moved.Clear();
  moved.set_index(vm.move().index());
  moved.set_outcome(pb::Moved::FAILED);
  moved.set_from(vm.node());
  moved.set_to(vm.move_to());
  moved.set_time_ms(w.time_ms);
  *moved.mutable_why() = why;
}

/// Stops the move between pools that the VM's migration belongs to, which would otherwise repeat
/// it.
void stop_live_move(const command_context& w, pb::Vm& vm, const reason& why) {
  if (!vm.moving().for_pool()) return;
  for (auto& disk : *vm.mutable_disks())
    if (moves_live(disk))
      *disk.mutable_live_move()->mutable_failure() =
          because(make_reason(reason::POOL_MOVE_STOPPED), why);
  emit_event(vm, w.now(), reason::POOL_MOVE_STOPPED);
}

void set_migration_mode(const command_context& w, const pb::MovePlan& plan,
                        const pb::VmMove& request, pb::Vm& vm) {
  emit_event(
      vm, w.now(),
      make_reason(plan.live() ? reason::TOLD_TO_MOVE_LIVE : reason::TOLD_TO_MOVE, {plan.to()}));
  if (w.level() < live_migration_level) return;
  auto& moving = *vm.mutable_moving();
  if (!moving.live()) moving.Clear();
  moving.set_live(plan.live());
  moving.set_verify(request.verify());
  moving.set_else_cold(request.else_cold());
  moving.set_for_pool(request.for_pool() && w.level() >= live_move_level);
  moving.set_never_cold(must_stay_live(w, request, vm));
  moving.set_max_downtime_ms(plan.max_downtime_ms());
  moving.set_urgent(plan.max_downtime_ms() != 0 &&
                    w.vms_and_nodes.node(node_id{vm.node()})->evacuating());
  // A host that is shutting down has no time to spare.
  if (w.level() >= transfers_level && !w.vms_and_nodes.node(node_id{vm.node()})->evacuating())
    moving.set_bandwidth(settings_of(w.tables).migration_bandwidth());
  if (plan.live()) return;
  *moving.mutable_why() = plan.why();
  if (!is_obvious_cold_reason(plan.why()))
    emit_event(vm, w.now(), because(make_reason(reason::MOVES_COLD, {plan.to()}), plan.why()));
}

/// Plans and starts a migration. Returns false and sets the error in `answer` if it is refused.
bool start_vm_migration(const command_context& w, const pb::VmMove& request, pb::Vm& vm,
                        pb::Answer& answer) {
  const migration_planner planner{w.tables, vm, request, answer};
  const auto plan = planner.plan();
  if (!plan || (w.level() >= live_migration_level && !planner.satisfies_request(*plan)))
    return false;
  if (!plan->live() && must_stay_live(w, request, vm)) {
    refuse(answer, errc::invalid_state, "the VM cannot migrate live now");
    return false;
  }
  const node_id to{plan->to()};
  if (hindrance_to_add(w.vms_and_nodes.inventory(), vm, to) == hindrance::unlisted) {
    refuse(answer, errc::invalid_state, "node " + to_string(to) + " is still listing its disks",
           "try again in a few seconds");
    return false;
  }
  if (to.value() != vm.move_to()) {
    vm.set_move_to(to.value());
    vm.clear_moving();
    begin_migration_task(w, vm);
  }
  const bool is_internal = is_from_cluster(w);
  if (is_internal && request.anywhere())
    join_drain(*w.vms_and_nodes.node(node_id{vm.node()}), vm);
  else if (const auto target = w.vms_and_nodes.node(to); is_internal && target->returning())
    join_drain(*target, vm);
  // A VM that runs without replication must restart before its writes are replicated.
  if (can_be_replicated(vm) && !is_replicated(vm) && vm.desired() != pb::DESIRED_STOPPED)
    vm.set_restarts(vm.restarts() + 1);
  if (can_be_replicated(vm) && replica_on(vm, to) == nullptr) {
    // A first disk that the stopped VM has just got, such as that of a TPM, has no replica yet.
    if (w.level() >= workflows_level) record_disk_location(vm);
    pb::CopyPlace place;
    place.set_generation(vm.copies_generation());
    place.set_add(to.value());
    if (const auto done = place_replica(vm, place, w.time_ms, w.vms_and_nodes.inventory()); !done) {
      set_error(answer, done.error());
      return false;
    }
    withdraw_removals(w.vms_and_nodes, vm, to);
  }
  set_migration_mode(w, *plan, request, vm);
  return true;
}

/// Records a failed live migration attempt; the guest keeps running on the source node.
/// `is_permanent` means that another attempt would fail in the same way.
void fail_migration_attempt(const command_context& w, pb::Vm vm, const reason& why,
                            bool is_permanent) {
  remember_trace(vm, vm.move_to());
  const bool is_last = end_attempt(vm) || is_permanent;
  auto& moving = *vm.mutable_moving();
  if (!is_last) {
    *moving.mutable_why() = why;
    emit_event(vm, w.now(), because(make_reason(reason::TRY_FAILED, {vm.move_to()}), why));
  } else if (moving.else_cold() && !moving.never_cold() && !is_permanent) {
    moving.set_live(false);
    *moving.mutable_why() =
        because(make_reason(reason::COLD_AFTER_FAILURES, {moving.failures()}), why);
    emit_event(vm, w.now(), because(make_reason(reason::MOVES_COLD, {vm.move_to()}), moving.why()));
  } else {
    record_failed_migration(w, vm, why);
    emit_event(
        vm, w.now(),
        because(make_reason(reason::MOVE_FAILED, {vm.move_to(), moving.failures(), vm.node()}),
                why));
    if (why.code() != reason::TARGET_IS_AWAY && why.code() != reason::TARGET_CANNOT)
      stop_live_move(w, vm, why);
    vm.clear_move_to();
  }
  w.vms_and_nodes.put_vm(std::move(vm));
}

/// Returns true if the guest writes to its memory too fast for the downtime limit of this
/// migration, so that another attempt would only throttle it again.
bool is_too_busy(const pb::Moving& moving, const reason& why) {
  return moving.max_downtime_ms() != 0 && !moving.else_cold() && !moving.urgent() &&
         why.code() == reason::DOWNTIME_TOO_LONG && why.n_size() > 1 && why.n(1) != 0;
}

/// Returns true after `vm start --accept-data-loss` has given up the replica on the VM's node,
/// until that node has stopped the VM.
bool has_only_disks_on_target(const pb::Vm& vm) {
  return vm.move_to() != 0 && !vm.disks().empty() && replica_on(vm, node_id{vm.node()}) == nullptr;
}

}  // namespace

inventory without_reservation_for(const inventory& in, const pb::Vm& vm) {
  if (!vm.has_move()) return in;
  fleet dry_run{in};
  pb::Vm unreserved = vm;
  unreserved.clear_move_to();
  dry_run.count_as(vm, unreserved);
  return dry_run.inventory();
}

void migrate_vm(const command_context& w, const pb::VmMove& request, pb::Answer& answer) {
  const auto tenant = tenant_or_default(request.tenant());
  const auto old = w.vms_and_nodes.vm(tenant, request.name());
  if (!old) return no_such_vm(w.tables, answer, tenant, request.name());
  if (request.for_node() != 0 && w.level() >= drains_level &&
      !validate_drain_migration(w, *old, request, answer))
    return;
  if (request.for_pool() && w.level() >= live_move_level &&
      (old->move_to() != 0 || !awaits_live_move(*old, node_id{old->node()})))
    return refuse(answer, errc::conflict, "the move of its disks needs no migration now");
  pb::Vm next = *old;
  if (is_cancel_request(*old, request)) {
    if (w.level() >= rollback_level && has_only_disks_on_target(*old))
      return refuse(answer, errc::invalid_state,
                    vm_label(*old) + " cannot stay on node " + std::to_string(old->node()) +
                        ", which no longer has its disk");
    auto event = make_reason(reason::MOVE_CANCELLED, {next.node()});
    if (w.level() >= problems_level && is_leaving(*old) && needs_its_host(*old)) event.add_n(1);
    if (next.move_to() != 0 && w.level() >= tasks_level) emit_event(next, w.now(), event);
    if (!is_from_cluster(w))
      stop_live_move(w, next, event);
    else if (w.level() >= workflows_level && next.move_to() != 0 &&
             !w.vms_and_nodes.is_present(node_id{next.move_to()}))
      record_failed_migration(w, next, make_reason(reason::TARGET_IS_AWAY, {next.move_to()}));
    next.clear_move_to();
  } else if (!start_vm_migration(w, request, next, answer)) {
    return;
  }
  if (is_migrating_live(*old) && next.move_to() != old->move_to())
    remember_trace(next, old->move_to());
  if (is_leaving(next) != is_leaving(*old) || next.restarts() != old->restarts())
    next.set_generation(old->generation() + 1);
  w.vms_and_nodes.put_vm(std::move(next));
  *answer.mutable_vm() = *w.vms_and_nodes.vm(vm_id{old->id()});
}

void restart_on_other_node(const command_context& w, const pb::Vm& vm, pb::Answer& answer) {
  pb::VmMove request;
  request.set_tenant(vm.spec().tenant());
  request.set_name(vm.spec().name());
  request.set_anywhere(true);
  request.set_cold(true);
  migrate_vm(w, request, answer);
}

void migrate_from_failed_drive(const command_context& w, pb::Vm& vm) {
  const auto has_disks = [&](std::uint64_t node) {
    return is_readable(usability_of(w.vms_and_nodes.inventory(), vm, node_id{node}));
  };
  const auto hurry = [&vm] {
    vm.mutable_moving()->set_urgent(vm.moving().max_downtime_ms() != 0);
    vm.mutable_moving()->clear_bandwidth();
  };
  if (vm.move_to() != 0 && has_disks(vm.move_to())) return vm.has_moving() ? hurry() : void();
  vm.clear_move_to();
  const pb::Vm before = vm;
  for (const bool may_be_damaged : {false, true})
    for (const auto& c : before.disks(0).copies()) {
      pb::VmMove request;
      request.set_to(c.node());
      request.set_only_live(true);
      request.set_else_cold(true);
      pb::Answer refusal;
      const bool is_damaged =
          c.damaged() || has_worse_replica(w.vms_and_nodes.inventory(), before, node_id{c.node()});
      if (!has_disks(c.node()) || is_damaged != may_be_damaged ||
          !start_vm_migration(w, request, vm, refusal))
        continue;
      return hurry();
    }
}

void plan_migration(const machine::tables& t, const pb::VmMove& request, pb::Answer& answer) {
  const auto tenant = tenant_or_default(request.tenant());
  const auto vm = t.vms_and_nodes.vm(tenant, request.name());
  if (!vm) return no_such_vm(t, answer, tenant, request.name());
  if (is_cancel_request(*vm, request)) {
    answer.mutable_move_plan()->set_from(vm->node());
    return answer.mutable_move_plan()->set_to(vm->node());
  }
  const migration_planner planner{t, *vm, request, answer};
  auto plan = planner.plan();
  if (!plan || !planner.satisfies_request(*plan)) return;
  plan->set_reason(
      describe::sentence_for(plan->why(), limits::level, names_of(t.vms_and_nodes.inventory())));
  *answer.mutable_move_plan() = std::move(*plan);
}

void apply_handover(const command_context& w, const pb::Vm& vm, const pb::CopiesChange& change,
                    pb::Answer& answer) {
  if (const auto may = may_hand_over(vm, change); !may)
    return refuse(answer, may.error().code, may.error().message);
  answer.mutable_done();
  const node_id to{vm.move_to()};
  if (!w.vms_and_nodes.is_present(to))
    return fail_migration_attempt(w, vm, make_reason(reason::TARGET_IS_AWAY, {to.value()}), true);
  // Since the migration started, `vm set` may have enlarged the VM, or the target may be draining.
  if (!fits_on_target(without_reservation_for(w.vms_and_nodes.inventory(), vm), vm, to))
    return fail_migration_attempt(w, vm, make_reason(reason::TARGET_CANNOT, {to.value()}), true);
  if (would_migrate_to_damage(w.vms_and_nodes.inventory(), vm, to))
    return fail_migration_attempt(w, vm, make_reason(reason::HAS_DAMAGED_REPLICA, {to.value()}),
                                  true);
  pb::Vm next = vm;
  leave_files(next, false);
  hand_over(next, change);
  next.mutable_arrival()->mutable_moved()->set_time_ms(w.time_ms);
  clear_why(next);
  record_disk_location(next);
  withdraw_removals(w.vms_and_nodes, next, to);
  w.vms_and_nodes.put_vm(std::move(next));
}

void apply_arrival_report(const command_context& w, const pb::Vm& vm,
                          const pb::VmReport::One& report) {
  pb::Vm next = vm;
  const bool has_resumed = report.move().has_still_ms();
  end_arrival(next, has_resumed ? pb::Moved::ARRIVED : pb::Moved::STARTED_ANEW);
  auto& moved = *next.mutable_moved();
  moved.set_still_ms(has_resumed ? std::min(moved.still_ms(), reported_downtime_max_ms) +
                                       std::min(report.move().still_ms(), reported_downtime_max_ms)
                                 : 0);
  moved.set_sent_bytes(std::max(moved.sent_bytes(), report.move().sent_bytes()));
  auto event = has_resumed
                   ? make_reason(reason::MOVED_LIVE, {moved.from(), moved.to(), moved.still_ms(),
                                                      moved.verified() ? 1U : 0U})
                   : make_reason(reason::MOVED_WITHOUT, {moved.from(), moved.to()});
  if (moved.max_downtime_ms() != 0 && moved.still_ms() > moved.max_downtime_ms())
    event.add_n(moved.max_downtime_ms());
  if (!has_resumed) begin_outage(next, w.now(), event, w.time_ms);
  emit_event(next, w.now(), std::move(event));
  w.vms_and_nodes.put_vm(std::move(next));
}

void apply_attempt_report(const command_context& w, const pb::Vm& vm,
                          const pb::MoveProgress& reported_progress) {
  if (!may_be_handed_over(vm) || reported_progress.generation() != vm.generation()) return;
  if (reported_progress.has_failed())
    return fail_migration_attempt(w, vm, bounded_reason(reported_progress.failed()),
                                  is_too_busy(vm.moving(), reported_progress.failed()));
  pb::Vm next = vm;
  auto& progress = *next.mutable_moving()->mutable_progress();
  progress.set_generation(reported_progress.generation());
  progress.set_sent_bytes(reported_progress.sent_bytes());
  progress.set_left_bytes(reported_progress.left_bytes());
  progress.set_total_bytes(reported_progress.total_bytes());
  progress.set_rounds(reported_progress.rounds());
  progress.set_throttle_percent(reported_progress.throttle_percent());
  w.vms_and_nodes.put_vm(std::move(next));
}

}  // namespace blixard::state
