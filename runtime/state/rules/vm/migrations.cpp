// See migrations.hpp.
#include "runtime/state/rules/vm/migrations.hpp"

#include <algorithm>
#include <array>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/vm_replicas.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/migration_state.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/placement/mobility.hpp"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/data/files.hpp"
#include "runtime/state/rules/vm/spec.hpp"

namespace blixard::state {
namespace {

/// Cap on reported downtime. A larger value can only be an error on the node.
constexpr std::uint64_t still_max_ms = std::uint64_t{24} * 3'600'000;

std::string node_text(std::uint64_t id) { return "node " + std::to_string(id); }

/// Returns the hint for the obstacle that what_binds() reports.
std::string way_out(const pb::Vm& vm, std::uint32_t level) {
  if (vm.spec().placement().node() != 0)
    return spec_wording(level, "only a VM that is not pinned with --node can migrate",
                        "one that was created without --node can move");
  if (vm.has_suspension()) return "`vm resume " + vm.spec().name() + "` first";
  if (can_be_copied(vm))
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
bool can_take(const inventory& in, const pb::Vm& vm, node_id to) {
  const std::array home{to.value()};
  plan_options options;
  if (is_good_on(vm, to)) options.locations = home;
  return fits(in, vm.spec(), to, options) ||
         (vm.outgrown() && fits(in, as_it_runs_here(vm).spec(), to, options));
}

/// Explains why node `to` cannot take the VM, as a message suffix: ": needs 4 GiB memory, ...".
std::string what_stands_against(const inventory& in, const pb::Vm& vm, node_id to) {
  const std::array home{to.value()};
  plan_options options;
  if (is_good_on(vm, to)) options.locations = home;
  const auto asks = make_request(in, vm.spec(), options);
  std::vector<objection> against;
  find_objections(asks, *in.find(to), &against);
  pb::NodeReason reasons;
  describe(asks, *in.find(to), against, reasons);
  std::string out;
  for (const auto& why : reasons.why())
    out += (out.empty() ? ": " : "; ") + describe::say(why, in.level, names_of(in));
  return out;
}

/// Chooses the target node and between live and cold migration. Does not change the state.
class move_planner {
 public:
  move_planner(const machine::tables& t, const pb::Vm& vm, const pb::VmMove& request,
               pb::Answer& answer)
      : all_(t.vms_and_nodes), level_(t.level()), vm_(vm), request_(request), answer_(answer) {}

  /// Returns nullopt and sets the error in the answer if the VM cannot migrate.
  [[nodiscard]] std::optional<pb::MovePlan> plan() const {
    const node_id to = may_move() ? target() : node_id{};
    if (!to || !has_way_for_disk(to)) return {};
    pb::MovePlan out;
    out.set_from(vm_.node());
    out.set_to(to.value());
    if (can_be_copied(vm_) && !is_good_on(vm_, to)) out.set_disk_bytes(disk_bytes_of(vm_.spec()));
    auto why = why_cold(to);
    out.set_live(why.code() == reason::NOTHING);
    if (!out.live()) *out.mutable_why() = std::move(why);
    return out;
  }

  /// Returns false and sets the error in the answer if the plan conflicts with the request: the
  /// caller requires a live migration but the plan is cold, or --verify cannot work.
  [[nodiscard]] bool is_as_asked(const pb::MovePlan& plan) const {
    // QEMU discards returned pages on the source node without informing the target.
    if (request_.verify() && vm_.spec().returns_memory())
      return no("returns free memory to its host, so its memory differs between source and target",
                "migrate it without --verify");
    if (plan.live() || !(request_.only_live() || request_.verify())) return true;
    return no("cannot migrate live: " +
                  describe::say(plan.why(), limits::level, names_of(all_.inventory())),
              "with --cold the VM is shut down and started on the target node");
  }

 private:
  [[nodiscard]] const std::string& name() const { return vm_.spec().name(); }
  [[nodiscard]] bool no(const std::string& why, std::string hint) const {
    refuse(answer_, errc::invalid_state, "VM " + quote(name()) + " " + why, std::move(hint));
    return false;
  }

  [[nodiscard]] bool may_move() const {
    if (vm_.node() == 0 || !all_.is_there(node_id{vm_.node()}))
      return no(level_ < codes_level ? "does not run on a node that is there"
                                     : "is not on a node that is up",
                "`vm start " + name() + "` places it");
    if (const auto what = what_binds(vm_); !what.empty())
      return no(std::string{what} + " " + node_text(vm_.node()), way_out(vm_, level_));
    return true;
  }

  /// Returns the requested node, or the best one if the request names none. Returns no node and
  /// sets the error in the answer if there is no usable target.
  [[nodiscard]] node_id target() const {
    const node_id to{request_.to()};
    if (to && !all_.is_there(to)) {
      refuse(answer_, errc::invalid_state,
             node_text(to.value()) + spec_wording(level_, " is not up", " is not there"),
             "see `node list`");
      return {};
    }
    const auto in = without_room_for(all_.inventory(), vm_);
    if (to && can_take(in, vm_, to)) return to;
    if (!to) {
      const auto best = plan_of_move(in, vm_, {.listed_max = 1, .rejected_max = 0});
      if (best.node() != 0) return node_id{best.node()};
    }
    const auto subject = !to                    ? std::string{"no other node can"}
                         : level_ < codes_level ? node_text(to.value()) + " can"
                                                : node_text(to.value()) + " cannot";
    const auto why = to && level_ >= live_moves_level ? what_stands_against(in, vm_, to) : "";
    refuse(answer_, errc::unplaceable, subject + " take VM " + quote(name()) + why,
           "`vm explain " + name() +
               spec_wording(level_, "` shows what each node lacks", "` says what each node lacks"));
    return {};
  }

  [[nodiscard]] bool has_way_for_disk(node_id to) const {
    if (vm_.desired() != pb::DESIRED_STOPPED || !can_be_copied(vm_) || is_good_on(vm_, to))
      return true;
    return no("is stopped, and " + node_text(to.value()) +
                  spec_wording(level_, " has no in-sync replica of its disk",
                               " has no good copy of its disk"),
              (level_ < codes_level ? std::string{"start it"} : "`vm start " + name() + "`") +
                  spec_wording(level_, " first: a replica is created while the VM runs",
                               " first: a copy is made while it runs"));
  }

  [[nodiscard]] reason why_cold(node_id to) const {
    if (level_ < live_moves_level) return make_reason(reason::COLD_BY_LEVEL);
    if (request_.cold()) return make_reason(reason::COLD_AS_ASKED);
    // A stop has already been requested.
    if (is_leaving(vm_)) return make_reason(reason::COLD_NOT_RUNNING);
    return why_not_live(vm_, *all_.node(node_id{vm_.node()}), *all_.node(to), level_);
  }

  const fleet& all_;
  const std::uint32_t level_;
  const pb::Vm& vm_;
  const pb::VmMove& request_;
  pb::Answer& answer_;
};

bool is_to_stay(const pb::Vm& vm, const pb::VmMove& request) noexcept {
  return !request.anywhere() && (request.to() == 0 || request.to() == vm.node());
}

/// Returns true for reasons for a cold migration that need no explanation in the VM's history.
bool is_obvious(const reason& why) noexcept {
  return why.code() == reason::COLD_AS_ASKED || why.code() == reason::COLD_PROCESS ||
         why.code() == reason::COLD_NOT_RUNNING;
}

void choose_way(const at_work& w, const pb::MovePlan& plan, const pb::VmMove& request, pb::Vm& vm) {
  note(vm, w.now(),
       make_reason(plan.live() ? reason::TOLD_TO_MOVE_LIVE : reason::TOLD_TO_MOVE, {plan.to()}));
  if (w.level() < live_moves_level) return;
  auto& moving = *vm.mutable_moving();
  if (!moving.live()) moving.Clear();
  moving.set_live(plan.live());
  moving.set_verify(request.verify());
  moving.set_else_cold(request.else_cold());
  if (plan.live()) return;
  *moving.mutable_why() = plan.why();
  if (!is_obvious(plan.why()))
    note(vm, w.now(), because(make_reason(reason::MOVES_COLD, {plan.to()}), plan.why()));
}

/// Plans and starts a migration. Returns false and sets the error in `answer` if it is refused.
bool start_vm_migration(const at_work& w, const pb::VmMove& request, pb::Vm& vm,
                        pb::Answer& answer) {
  const move_planner planner{w.tables, vm, request, answer};
  const auto plan = planner.plan();
  if (!plan || (w.level() >= live_moves_level && !planner.is_as_asked(*plan))) return false;
  const node_id to{plan->to()};
  if (to.value() != vm.move_to()) {
    vm.set_move_to(to.value());
    vm.clear_moving();
    begin_move(w, vm);
  }
  const bool is_no_clients = w.tables.who.name().empty() && w.tables.who.from().empty();
  if (is_no_clients && request.anywhere())
    join_drain(*w.vms_and_nodes.node(node_id{vm.node()}), vm);
  else if (const auto target = w.vms_and_nodes.node(to); is_no_clients && target->returning())
    join_drain(*target, vm);
  // A VM that runs without replication must restart before its writes are replicated.
  if (can_be_copied(vm) && !is_copied(vm) && vm.desired() != pb::DESIRED_STOPPED)
    vm.set_restarts(vm.restarts() + 1);
  if (can_be_copied(vm) && copy_on(vm, to) == nullptr) {
    pb::CopyPlace place;
    place.set_generation(vm.copies_generation());
    place.set_add(to.value());
    if (const auto done = place_copy(vm, place, w.time_ms); !done) {
      refuse(answer, done.error().code, done.error().message);
      return false;
    }
    withdraw_removals(w.vms_and_nodes, vm, to);
  }
  choose_way(w, *plan, request, vm);
  return true;
}

/// Records a failed live migration attempt; the guest keeps running on the source node.
/// `is_permanent` means that another attempt would fail in the same way.
void fail_try(const at_work& w, pb::Vm vm, const reason& why, bool for_good) {
  remember_trace(vm, vm.move_to());
  const bool is_last = end_try(vm) || for_good;
  auto& moving = *vm.mutable_moving();
  if (!is_last) {
    *moving.mutable_why() = why;
    note(vm, w.now(), because(make_reason(reason::TRY_FAILED, {vm.move_to()}), why));
  } else if (moving.else_cold() && !for_good) {
    moving.set_live(false);
    *moving.mutable_why() =
        because(make_reason(reason::COLD_AFTER_FAILURES, {moving.failures()}), why);
    note(vm, w.now(), because(make_reason(reason::MOVES_COLD, {vm.move_to()}), moving.why()));
  } else {
    auto& moved = *vm.mutable_moved();
    moved.Clear();
    moved.set_index(vm.move().index());
    moved.set_outcome(pb::Moved::FAILED);
    moved.set_from(vm.node());
    moved.set_to(vm.move_to());
    moved.set_time_ms(w.time_ms);
    *moved.mutable_why() = why;
    note(vm, w.now(),
         because(make_reason(reason::MOVE_FAILED, {vm.move_to(), moving.failures(), vm.node()}),
                 why));
    vm.clear_move_to();
  }
  w.vms_and_nodes.put_vm(std::move(vm));
}

}  // namespace

inventory without_room_for(const inventory& in, const pb::Vm& vm) {
  if (!vm.has_move()) return in;
  fleet dry_run{in};
  pb::Vm stays = vm;
  stays.clear_move_to();
  dry_run.count_as(vm, stays);
  return dry_run.inventory();
}

void move_vm(const at_work& w, const pb::VmMove& request, pb::Answer& answer) {
  const auto tenant = tenant_or_default(request.tenant());
  const auto old = w.vms_and_nodes.vm(tenant, request.name());
  if (!old) return no_such_vm(answer, tenant, request.name());
  if (request.for_node() != 0 && w.level() >= drains_level &&
      !has_its_turn(w, *old, request, answer))
    return;
  pb::Vm next = *old;
  if (is_to_stay(*old, request)) {
    if (next.move_to() != 0 && w.level() >= tasks_level)
      note(next, w.now(), make_reason(reason::MOVE_CANCELLED, {next.node()}));
    next.clear_move_to();
  } else if (!start_vm_migration(w, request, next, answer)) {
    return;
  }
  if (moves_live(*old) && next.move_to() != old->move_to()) remember_trace(next, old->move_to());
  if (is_leaving(next) != is_leaving(*old) || next.restarts() != old->restarts())
    next.set_generation(old->generation() + 1);
  w.vms_and_nodes.put_vm(std::move(next));
  *answer.mutable_vm() = *w.vms_and_nodes.vm(vm_id{old->id()});
}

void start_elsewhere(const at_work& w, const pb::Vm& vm, pb::Answer& answer) {
  pb::VmMove request;
  request.set_tenant(vm.spec().tenant());
  request.set_name(vm.spec().name());
  request.set_anywhere(true);
  request.set_cold(true);
  move_vm(w, request, answer);
}

void plan_move(const machine::tables& t, const pb::VmMove& request, pb::Answer& answer) {
  const auto tenant = tenant_or_default(request.tenant());
  const auto vm = t.vms_and_nodes.vm(tenant, request.name());
  if (!vm) return no_such_vm(answer, tenant, request.name());
  if (is_to_stay(*vm, request)) {
    answer.mutable_move_plan()->set_from(vm->node());
    return answer.mutable_move_plan()->set_to(vm->node());
  }
  const move_planner planner{t, *vm, request, answer};
  auto plan = planner.plan();
  if (!plan || !planner.is_as_asked(*plan)) return;
  plan->set_reason(
      describe::say(plan->why(), limits::level, names_of(t.vms_and_nodes.inventory())));
  *answer.mutable_move_plan() = std::move(*plan);
}

void hand_vm_over(const at_work& w, const pb::Vm& vm, const pb::CopiesChange& change,
                  pb::Answer& answer) {
  if (const auto may = may_hand_over(vm, change); !may)
    return refuse(answer, may.error().code, may.error().message);
  answer.mutable_done();
  const node_id to{vm.move_to()};
  if (!w.vms_and_nodes.is_there(to))
    return fail_try(w, vm, make_reason(reason::TARGET_IS_AWAY, {to.value()}), true);
  // Since the migration started, `vm set` may have enlarged the VM, or the target may be draining.
  if (!can_take(without_room_for(w.vms_and_nodes.inventory(), vm), vm, to))
    return fail_try(w, vm, make_reason(reason::TARGET_CANNOT, {to.value()}), true);
  pb::Vm next = vm;
  leave_files(next, false);
  hand_over(next, change);
  next.mutable_arrival()->mutable_moved()->set_time_ms(w.time_ms);
  clear_why(next);
  settle(next);
  withdraw_removals(w.vms_and_nodes, next, to);
  w.vms_and_nodes.put_vm(std::move(next));
}

void hear_of_arrival(const at_work& w, const pb::Vm& vm, const pb::VmReport::One& one) {
  pb::Vm next = vm;
  const bool goes_on = one.move().has_still_ms();
  end_arrival(next, goes_on ? pb::Moved::ARRIVED : pb::Moved::STARTED_ANEW);
  auto& moved = *next.mutable_moved();
  moved.set_still_ms(goes_on ? std::min(moved.still_ms(), still_max_ms) +
                                   std::min(one.move().still_ms(), still_max_ms)
                             : 0);
  moved.set_sent_bytes(std::max(moved.sent_bytes(), one.move().sent_bytes()));
  note(next, w.now(),
       goes_on ? make_reason(reason::MOVED_LIVE, {moved.from(), moved.to(), moved.still_ms(),
                                                  moved.verified() ? 1U : 0U})
               : make_reason(reason::MOVED_WITHOUT, {moved.from(), moved.to()}));
  w.vms_and_nodes.put_vm(std::move(next));
}

void hear_of_try(const at_work& w, const pb::Vm& vm, const pb::MoveProgress& updates) {
  if (!may_be_handed_over(vm) || updates.generation() != vm.generation()) return;
  if (updates.has_failed()) return fail_try(w, vm, as_reported(updates.failed()), false);
  pb::Vm next = vm;
  auto& progress = *next.mutable_moving()->mutable_progress();
  progress.set_generation(updates.generation());
  progress.set_sent_bytes(updates.sent_bytes());
  progress.set_left_bytes(updates.left_bytes());
  progress.set_total_bytes(updates.total_bytes());
  progress.set_rounds(updates.rounds());
  progress.set_throttle_percent(updates.throttle_percent());
  w.vms_and_nodes.put_vm(std::move(next));
}

}  // namespace blixard::state
