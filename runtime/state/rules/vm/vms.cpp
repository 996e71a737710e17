// The basic VM commands (create, place, start, stop, restart, pause, resume, delete) and queries.
// runtime/model/vm_operations.cpp defines the states of a VM in which each command is allowed.
#include <algorithm>
#include <memory>

#include "messages/domain/error_details.hpp"
#include "messages/domain/firmware.hpp"
#include "messages/domain/idle_disks.hpp"
#include "messages/domain/labels.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/domain/vm_stops.hpp"
#include "messages/domain/vm_suspension.hpp"
#include "messages/uuid.hpp"
#include "runtime/describe/annotate.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/list_chunks.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/placement/mobility.hpp"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/files.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/data/pools.hpp"
#include "runtime/state/rules/data/rescue.hpp"
#include "runtime/state/rules/data/rollback.hpp"
#include "runtime/state/rules/data/snapshot_identity.hpp"
#include "runtime/state/rules/data/survey.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/network/nics.hpp"
#include "runtime/state/rules/standby/host_access.hpp"
#include "runtime/state/rules/vm/allowed.hpp"
#include "runtime/state/rules/vm/jobs.hpp"
#include "runtime/state/rules/vm/migrations.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/rules/vm/suspension.hpp"
#include "runtime/state/rules/vm/vm_create.hpp"
#include "runtime/state/rules/vm/vm_lists.hpp"
#include "runtime/state/rules/vm/vm_set.hpp"
#include "runtime/state/rules/vm/warm.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

bool is_deleting(const pb::Vm& vm) noexcept { return vm.desired() == pb::DESIRED_DELETED; }

void refuse_in_vm_state(const pb::Vm& vm, std::string_view why, pb::Answer& answer,
                        std::string hint = {}) {
  refuse(answer, errc::invalid_state, vm_label(vm) + " " + std::string{why}, std::move(hint));
}

/// Returns true if the disk came with the VM's image and holds nothing else. A disk that was rolled
/// back has no file either, but belongs to the user.
bool is_unused_image_disk(const command_context& w, const pb::Vm& vm, const pb::Disk& d) {
  return !d.base().empty() && d.format().empty() && !d.has_rollback() && !d.is_protected() &&
         (w.level() < snapshot_identity_level ||
          d.id() == derive_disk_id(log_index{vm.created_index()}, vm.created_ms(), d.name()));
}

/// Returns true if the VM's next start creates its disks, and does not bring back earlier ones.
bool has_unplaced_disks(const pb::Vm& vm) {
  return vm.desired() == pb::DESIRED_STOPPED && vm.node() == 0 && vm.restored_ms() == 0 &&
         !vm.has_test() && !awaits_rollback(vm) &&
         std::ranges::all_of(vm.disks(), [](const pb::Disk& d) { return d.copies().empty(); });
}

void show_vm(const pb::Vm& vm, pb::Answer& answer) { *answer.mutable_vm() = vm; }

/// Returns true if the spec asks for a virtual machine but the node has no QEMU backend, so that a
/// placeholder process runs instead.
bool runs_as_placeholder(const pb::VmSpec& spec, const pb::Node& node) {
  return spec.backend() == pb::BACKEND_AUTO && spec.process().argv().empty() &&
         std::ranges::find(node.backends(), pb::BACKEND_QEMU) == node.backends().end();
}

/// An action that the feature level does not support counts as `vm set`, which only a VM that is
/// being deleted refuses.
operation operation_of(const pb::VmAction& action, std::uint32_t level) {
  const auto kind = action.action();
  if (kind == pb::VM_START) return operation::start;
  if (kind == pb::VM_STOP) return action.force() ? operation::power_off : operation::stop;
  if (kind == pb::VM_RESTART) return operation::restart;
  if (kind == pb::VM_PAUSE) return operation::pause;
  if (kind == pb::VM_RESUME) return operation::resume;
  if (kind == pb::VM_DELETE) return operation::remove;
  return kind == pb::VM_SUSPEND && level >= suspension_level ? operation::suspend : operation::set;
}

class vm_commands : command_context {
 public:
  explicit vm_commands(const command_context& w) : command_context(w) {}

  void create(const pb::VmCreate& create, pb::Answer& answer);
  void act(const pb::VmAction& action, pb::Answer& answer);
  void place(const pb::VmPlace& request, pb::Answer& answer);
  void remove(const vm_ptr& vm, const pb::VmAction& how, pb::Answer& answer,
              reason::Code why = reason::TOLD_TO_GO);

 private:
  void store(pb::Vm vm, pb::Answer& answer);
  [[nodiscard]] pb::Vm with_next_generation(const pb::Vm& vm, reason::Code what) const;
  [[nodiscard]] bool find_node(pb::Vm& vm, const pb::Decision& proposed, pb::Decision& verdict,
                               bool is_new = false);
  [[nodiscard]] bool find_node_for_old_spec(pb::Vm& vm, const plan_options& options);
  [[nodiscard]] pb::Vm without_lost_disks(const pb::Vm& vm, node_id failed_on) const;
  [[nodiscard]] bool trust_replicas(pb::Vm& vm) const;
  [[nodiscard]] std::vector<std::uint64_t> unreachable_replica_nodes(const pb::Vm& vm) const;
  [[nodiscard]] bool skip_unreachable_replicas(pb::Vm& vm) const;
  [[nodiscard]] reason pending_reason(const pb::Vm& vm, const pb::Decision& verdict) const;
  [[nodiscard]] bool may_still_run(const pb::Vm& vm) const;
  void start(const vm_ptr& vm, bool accept_loss, pb::Answer& answer);
  void start_surveyed(pb::Vm vm, bool accept_loss, pb::Answer& answer);
  void stop(const vm_ptr& vm, bool force, pb::Answer& answer);
  [[nodiscard]] bool fits_only_elsewhere(const pb::Vm& vm) const;
  void restart(const vm_ptr& vm, pb::Answer& answer);
  void pause(const vm_ptr& vm, pb::Answer& answer);
  void resume(const vm_ptr& vm, pb::Answer& answer);
};

void vm_commands::store(pb::Vm vm, pb::Answer& answer) {
  show_vm(vm, answer);
  vms_and_nodes.put_vm(std::move(vm));
}

/// Returns a copy of the VM with the next generation and the event `what`. Reports about the
/// previous generation become stale.
pb::Vm vm_commands::with_next_generation(const pb::Vm& vm, reason::Code what) const {
  pb::Vm out = vm;
  out.set_generation(vm.generation() + 1);
  emit_event(out, now(), what);
  return out;
}

/// Assigns the VM to the proposed node if the inventory has not changed since the decision.
/// Otherwise picks the best of the proposed candidates again, because decisions made in parallel,
/// such as after a node failure, all name the same node. If no candidate fits, runs the planner
/// again. Returns false if the VM fits nowhere; `verdict` then has the reasons and the VM is
/// unchanged. `is_new` means that a user is creating its disks, which must spare the trash.
bool vm_commands::find_node(pb::Vm& vm, const pb::Decision& proposed, pb::Decision& verdict,
                            bool is_new) {
  if (is_surveyed(vm)) return false;
  const auto& in = vms_and_nodes.inventory();
  const auto& spec = vm.spec();
  plan_options options;
  options.avoid = gave_up(vm);
  options.counts_trash = is_new;
  // The VM's current share is still counted on the node that it had before this command.
  if (const auto before = vms_and_nodes.vm(vm_id{vm.id()}))
    options.resident = reserved_node_of(*before);
  const auto locations = preferred_locations(in, vm, options);
  options.locations = locations;
  options.listed_max = options.rejected_max = limits::reasons_max_nodes;
  // Do not list every node that lacks the disk: the VM's reason states that once.
  if (!locations.empty()) options.rejected_max = locations.size();
  const bool is_only_candidate = proposed.candidates_size() < 2;
  const bool is_still_valid =
      proposed.node() != 0 &&
      (is_only_candidate || proposed.inventory_version() == in.version.value()) &&
      fits(in, spec, node_id{proposed.node()}, options);
  // In a burst of placements, all candidates may be in the zone that the first VM has just gone to.
  const bool spreads = level() >= start_order_level && !spec.placement().spread().empty();
  if (!is_still_valid && !spreads) verdict = rerank_candidates(in, spec, proposed, options);
  if (!is_still_valid && verdict.node() == 0) verdict = plan(in, spec, options);
  const auto& decision = is_still_valid ? proposed : verdict;
  if (decision.node() == 0 && vm.outgrown() && find_node_for_old_spec(vm, options)) return true;
  if (decision.node() == 0) {
    if (level() != 0 && vm.id() != 0) fix_as_pinned(in, vm, options.resident, verdict);
    return false;
  }
  const auto chosen = node_preferring_image(*this, vm, decision, options);
  if (is_new && !replicas_spare_trash(*this, vm, chosen, verdict)) return false;
  if (spec.placement().strategy() == pb::STRATEGY_ROUND_ROBIN)
    vms_and_nodes.record_round_robin(chosen);
  emit_event(vm, now(), placed(spec, decision, chosen));
  assign(*this, vm, chosen);
  return true;
}

/// Places the VM with its previous configuration. Used when `vm set` has made it too large for
/// every eligible node: running with the old configuration is better than not running.
bool vm_commands::find_node_for_old_spec(pb::Vm& vm, const plan_options& options) {
  const auto decision = plan(vms_and_nodes.inventory(), with_effective_spec(vm).spec(), options);
  if (decision.node() == 0) return false;
  emit_event(vm, now(), reason::GOES_ON_AS_IT_WAS);
  assign_with_fitting_spec(*this, vm, node_id{decision.node()}, options);
  return true;
}

void vm_commands::create(const pb::VmCreate& create, pb::Answer& answer) {
  pb::Vm vm;
  if (!make_vm(*this, create, nullptr, vm, answer)) return;
  if (pb::Decision verdict; vm.desired() == pb::DESIRED_STOPPED)
    enter_phase(vm, now(), pb::PHASE_STOPPED);  // it gets a node when it is started
  else if (!find_node(vm, create.decision(), verdict, !create.has_restored()))
    return unplaceable(vm.spec().name(), decision_at_level(std::move(verdict), level()), level(),
                       answer);
  vm.set_id(tables.next_vm_id++);
  store(std::move(vm), answer);
}

void vm_commands::act(const pb::VmAction& action, pb::Answer& answer) {
  const auto tenant = tenant_or_default(action.tenant());
  auto vm = vms_and_nodes.vm(tenant, action.name());
  if (!vm) return no_such_vm(tables, answer, tenant, action.name());
  if (!check_allowed(operation_of(action, level()), *vm, level(), answer)) return;
  if (action.action() == pb::VM_START && action.accept_loss() &&
      !check_allowed(operation::accept_loss, *vm, level(), answer))
    return;
  if (action.action() == pb::VM_DELETE && !check_deletion(*this, action, *vm, answer)) return;
  if (vm = accept_host_access(*this, vm, action, answer); !vm) return;
  // A user's stop holds beyond a planned power-off.
  if (vm->has_after_power_on() && action.action() == pb::VM_STOP) {
    pb::Vm unmarked = *vm;
    unmarked.clear_after_power_on();
    vms_and_nodes.put_vm(std::move(unmarked));
    vm = vms_and_nodes.vm(tenant, action.name());
  }
  if (vm = apply_action_to_saved_memory(*this, vm, action, answer); !vm) return;
  switch (action.action()) {
    case pb::VM_START:
      is_surveyed(*vm) ? start_surveyed(*vm, action.accept_loss(), answer)
                       : start(vm, action.accept_loss(), answer);
      return move_disks_at_start(*this, *vm);
    case pb::VM_STOP:
      return stop(vm, action.force(), answer);
    case pb::VM_RESTART:
      restart(vm, answer);
      return move_disks_at_start(*this, *vm);
    case pb::VM_PAUSE:
      return pause(vm, answer);
    case pb::VM_RESUME:
      return resume(vm, answer);
    case pb::VM_DELETE:
      return remove(vm, action, answer);
    case pb::VM_SUSPEND:
    case pb::VmActionKind_INT_MIN_SENTINEL_DO_NOT_USE_:
    case pb::VmActionKind_INT_MAX_SENTINEL_DO_NOT_USE_:
      break;
  }
  refuse(answer, errc::internal, "the action is not known to this version");
}

/// For --accept-loss: accepts the in-sync replicas on nodes that are up, whatever stamps their
/// files have. The usual cause of a wrong stamp is a data directory that was moved. Returns false
/// if there are no such replicas, or if they were already accepted once and did not help.
bool vm_commands::trust_replicas(pb::Vm& vm) const {
  bool any = false;
  if (!is_replicated(vm)) return any;
  for (auto& disk : *vm.mutable_disks())
    for (auto& replica : *disk.mutable_copies()) {
      if (replica.state() != pb::Disk::COPY_IN_SYNC || replica.stamp() == 0 ||
          !vms_and_nodes.is_present(node_id{replica.node()}))
        continue;
      replica.set_stamp(0);
      any = true;
    }
  if (any) vm.set_disks_open(true);  // the replicas may differ
  return any;
}

/// If it is unknown which replica is the newest, returns the replica nodes that are down or
/// removed.
std::vector<std::uint64_t> vm_commands::unreachable_replica_nodes(const pb::Vm& vm) const {
  if (!is_newest_replica_unknown(vm)) return {};
  auto out = locations_of(vm, vms_and_nodes.inventory());
  std::erase_if(out, [&](std::uint64_t location) {
    return vms_and_nodes.is_present(node_id{location}) &&
           !vms_and_nodes.node(node_id{location})->removed();
  });
  return out;
}

/// Gives up the replicas that unreachable_replica_nodes() lists, so that the newest replica is
/// chosen among the others. Returns false if there are none to give up.
bool vm_commands::skip_unreachable_replicas(pb::Vm& vm) const {
  const auto unreachable = unreachable_replica_nodes(vm);
  if (unreachable.empty()) return false;
  if (give_up_replicas(vm, unreachable, applied).disk != given_up::result::nothing)
    replace_missing_bases(*this, vm);
  auto skipped = make_reason(reason::COPY_SKIPPED);
  skipped.mutable_n()->Add(unreachable.begin(), unreachable.end());
  emit_event(vm, now(), std::move(skipped));
  return true;
}

/// Returns the VM without the replicas that it cannot start from: those on nodes that are down,
/// that gave up on the VM, or on which it failed.
pb::Vm vm_commands::without_lost_disks(const pb::Vm& vm, node_id failed_on) const {
  pb::Vm out = vm;
  std::vector<std::uint64_t> lost;
  const auto tried = gave_up(vm);
  for (const auto location : locations_of(vm, vms_and_nodes.inventory()))
    if (!vms_and_nodes.is_present(node_id{location}) || node_id{location} == failed_on ||
        std::ranges::find(tried, location) != tried.end())
      lost.push_back(location);
  if (!vm.disks().empty())  // an out-of-date replica on a down node is useless too
    for (const auto& replica : vm.disks(0).copies())
      if (replica.state() != pb::Disk::COPY_IN_SYNC &&
          !vms_and_nodes.is_present(node_id{replica.node()}))
        lost.push_back(replica.node());
  const auto given_up = give_up_replicas(out, lost, applied);
  if (given_up.disk == given_up::result::nothing) return vm;
  replace_missing_bases(*this, out);
  auto event = make_reason(reason::DISK_GIVEN_UP, {given_up.node.value()});
  event.mutable_n()->Add(lost.begin(), lost.end());
  emit_event(out, now(), std::move(event));
  return out;
}

/// Returns true unless the node is down or has reported a final stop. A node restarts a failed VM
/// by itself, and may not have received this command yet.
bool vm_commands::may_still_run(const pb::Vm& vm) const {
  const bool ended = vm.desired() == pb::DESIRED_STOPPED && vm.phase() == pb::PHASE_STOPPED;
  return level() >= return_vms_level && !ended && vms_and_nodes.is_present(node_id{vm.node()});
}

/// Returns true if the VM's replica on its node is damaged or in an unavailable pool, and another
/// one is better. After an unclean stop, lagging replicas may lack writes, so damage is no reason.
bool has_better_replica(const inventory& in, const pb::Vm& vm) {
  const auto own = usability_of(in, vm, node_id{vm.node()});
  if (vm.has_suspension()) return false;
  if (own == pb::Disk::POOL_UNAVAILABLE ||
      (own == pb::Disk::OUT_OF_DATE && in.level >= rescue_level))
    return has_readable_replica(in, vm);
  return own == pb::Disk::DAMAGED && (!vm.disks_open() || vm.spec().copy_lag_seconds() == 0) &&
         std::ranges::count(preferred_locations(in, vm, {}), vm.node()) == 0;
}

void vm_commands::start(const vm_ptr& vm, bool accept_loss, pb::Answer& answer) {
  // A VM that should be running but has failed or exited is started again. A pending VM is placed
  // immediately, whatever it was waiting for, or the caller gets the reason why it cannot be
  // placed.
  const bool wanted = vm->desired() == pb::DESIRED_RUNNING;
  const bool ended = vm->phase() == pb::PHASE_FAILED || vm->phase() == pb::PHASE_STOPPED;
  const bool hangs = accept_loss && vm->phase() == pb::PHASE_STARTING;
  if (wanted && !ended && !hangs && !is_pending(*vm)) return show_vm(*vm, answer);
  pb::Vm next = with_next_generation(*vm, reason::TOLD_TO_START);
  removal_lists old_disks;
  if (awaits_rollback(*vm) && !has_reachable_replica(*this, *vm))
    old_disks = recreate_disks(*this, next);
  next.set_desired(pb::DESIRED_RUNNING);
  next.set_force_stop(false);
  // The node already has "running" as the desired state, so only a new restart count triggers a
  // start.
  if ((wanted && ended) || hangs || vm->phase() == pb::PHASE_FAILED)
    next.set_restarts(vm->restarts() + 1);
  const auto locations = locations_of(*vm, vms_and_nodes.inventory());
  const bool rescues = accept_loss && can_be_rescued(next, level());
  if (rescues && !rescue_disks(*this, plan_rescue(vms_and_nodes.inventory(), next), next, answer))
    return;
  const bool gives_up = accept_loss && !rescues;
  const bool trusts = gives_up && (skip_unreachable_replicas(next) || trust_replicas(next));
  const bool failed = vm->phase() == pb::PHASE_FAILED && !locations.empty() && !trusts;
  const node_id failed_on{gives_up && failed ? vm->node() : 0};
  const bool is_on_disk_node =
      locations.empty() || std::ranges::find(locations, vm->node()) != locations.end();
  if (level() != 0 && next.node() != 0 &&
      (failed_on || !is_on_disk_node || has_better_replica(vms_and_nodes.inventory(), *vm) ||
       vm->outgrown() || !vms_and_nodes.is_present(node_id{vm->node()}))) {
    leave_files(next, false);
    next.set_node(0);
  }
  if (gives_up && next.node() == 0 && !trusts) next = without_lost_disks(next, failed_on);
  if (pb::Decision verdict; next.node() != 0)
    assign(*this, next, node_id{next.node()});
  else if (!find_node(next, {}, verdict, !accept_loss && has_unplaced_disks(*vm)))
    return unplaceable(vm->spec().name(), decision_at_level(std::move(verdict), level()), level(),
                       answer);
  reset_give_ups(next);
  if (rescues) *answer.mutable_rescue() = conclude_rescue(*this, *vm, next);
  if (next.node() != vm->node() && may_still_run(*vm)) {
    // The VM goes there once its old node reports that it has stopped (vm_reports.cpp).
    next.set_move_to(next.node());
    next.set_node(vm->node());
    begin_migration_task(*this, next);
    enter_phase(next, now(), pb::PHASE_STOPPING);
  }
  if (accept_loss && next.spec().os() == pb::OS_WINDOWS)
    next.mutable_windows()->set_losses(next.windows().losses() + 1);
  if (gives_up && old_disks.empty() && std::ranges::none_of(next.disks(), &pb::Disk::has_former))
    list_abandoned_disks(vms_and_nodes, *vm, next);
  request_removals(vms_and_nodes, old_disks);
  store(std::move(next), answer);
}

/// The VM is placed when the survey of its disks has ended.
void vm_commands::start_surveyed(pb::Vm vm, bool accept_loss, pb::Answer& answer) {
  const pb::Vm before = vm;
  const bool rescues = accept_loss && can_be_rescued(vm, level());
  if (rescues && !check_is_mounted(plan_rescue(vms_and_nodes.inventory(), vm), vm, answer)) return;
  if (rescues && has_found_nothing(vms_and_nodes, vm))
    for (auto& disk : *vm.mutable_disks())
      for (auto& c : *disk.mutable_copies())
        if (is_readable(usability_of(vms_and_nodes.inventory(), disk, c)))
          c.set_file(pb::FILE_MISSING);
  if (accept_loss && !end_survey(*this, vm))
    return start(std::make_shared<const pb::Vm>(std::move(vm)), true, answer);
  if (rescues) *answer.mutable_rescue() = conclude_rescue(*this, before, vm);
  if (vm.desired() == pb::DESIRED_STOPPED) {
    vm = with_next_generation(vm, reason::TOLD_TO_START);
    vm.set_desired(pb::DESIRED_RUNNING);
    vm.set_force_stop(false);
    enter_phase(vm, now(), pb::PHASE_PENDING);
  }
  store(std::move(vm), answer);
}

void vm_commands::stop(const vm_ptr& vm, bool force, pb::Answer& answer) {
  const bool stopped = vm->desired() == pb::DESIRED_STOPPED;
  const bool escalates = force && !vm->force_stop() && vm->phase() == pb::PHASE_STOPPING;
  if (stopped && !escalates) return show_vm(*vm, answer);
  pb::Vm next = with_next_generation(*vm, force ? reason::TOLD_TO_STOP_NOW : reason::TOLD_TO_STOP);
  next.set_desired(pb::DESIRED_STOPPED);
  next.set_force_stop(force);
  enter_phase(next, now(), vm->node() == 0 ? pb::PHASE_STOPPED : pb::PHASE_STOPPING);
  clear_why(next);
  clear_verdict(next);
  store(std::move(next), answer);
}

/// Returns true if the VM's node lacks the capacity for its new spec and another node has it.
bool vm_commands::fits_only_elsewhere(const pb::Vm& vm) const {
  const node_id here{vm.node()};
  const auto in = without_reservation_for(vms_and_nodes.inventory(), vm);
  if (!here || !node_binding_text(vm, level()).empty() ||
      fits(in, vm.spec(), here, {.resident = here}))
    return false;
  pb::Vm with_new_spec = vm;
  with_new_spec.clear_outgrown();
  return choose_migration_target(in, with_new_spec, {.listed_max = 1, .rejected_max = 0}).node() !=
         0;
}

void vm_commands::restart(const vm_ptr& vm, pb::Answer& answer) {
  if (vm->outgrown() && fits_only_elsewhere(*vm)) {
    restart_on_other_node(*this, *vm, answer);
    // A restart ends a pause, but a migration alone would keep it.
    if (answer.has_vm() && vm->desired() == pb::DESIRED_PAUSED && level() >= live_move_level)
      resume(vms_and_nodes.vm(vm_id{vm->id()}), answer);
    return;
  }
  pb::Vm next = with_next_generation(*vm, reason::TOLD_TO_RESTART);
  next.set_desired(pb::DESIRED_RUNNING);
  next.set_restarts(vm->restarts() + 1);
  reset_give_ups(next);
  if (vm->node() != 0)  // otherwise the VM stays pending
    assign_with_fitting_spec(*this, next, node_id{vm->node()}, {.resident = node_id{vm->node()}});
  store(std::move(next), answer);
}

void vm_commands::pause(const vm_ptr& vm, pb::Answer& answer) {
  if (vm->desired() == pb::DESIRED_PAUSED) return show_vm(*vm, answer);
  pb::Vm next = with_next_generation(*vm, reason::TOLD_TO_PAUSE);
  next.set_desired(pb::DESIRED_PAUSED);
  store(std::move(next), answer);
}

void vm_commands::resume(const vm_ptr& vm, pb::Answer& answer) {
  if (vm->desired() == pb::DESIRED_RUNNING) return show_vm(*vm, answer);
  pb::Vm next = with_next_generation(*vm, reason::TOLD_TO_RESUME);
  next.set_desired(pb::DESIRED_RUNNING);
  store(std::move(next), answer);
}

void vm_commands::remove(const vm_ptr& vm, const pb::VmAction& how, pb::Answer& answer,
                         reason::Code why) {
  const bool force = how.force() || (is_deleting(*vm) && vm->force_stop());
  const bool escalates = force != vm->force_stop() || (how.now() && vm->has_trashing());
  if (is_deleting(*vm) && how.keep_disks() && !vm->keep_disks())
    return refuse_in_vm_state(*vm, "is being deleted with its disks", answer);
  if (how.keep_disks() && !vm->disks().empty() && !check_supports_disks(*vm, answer)) {
    if (level() >= codes_level)
      refuse_in_vm_state(*vm, "is a process, whose files cannot be kept as a disk", answer,
                         "without --keep-disk, they go to the trash with it");
    return;
  }
  if (is_deleting(*vm) && !escalates) return show_vm(*vm, answer);
  const bool attached_stay = level() >= keep_attached_disks_level;
  for (const auto& disk : vm->disks())
    if (disk.leaving() && !is_deleting(*vm) && !how.keep_disks() && !attached_stay)
      return refuse_in_vm_state(
          *vm, "has yet to give away disk " + quote(disk.name()), answer,
          "`vm stop " + vm->spec().name() + "` takes it from it; --keep-disk keeps all");
  pb::Vm next = with_next_generation(*vm, why);
  next.clear_after_power_on();
  next.set_desired(pb::DESIRED_DELETED);
  next.set_force_stop(force);
  if (level() != 0 && !is_deleting(*vm)) next.set_keep_disks(how.keep_disks());
  if (attached_stay && !vm->has_test())
    for (auto& disk : *next.mutable_disks())
      disk.set_leaving(!disk.name().empty() && !is_firmware(disk) &&
                       !is_unused_image_disk(*this, *vm, disk));
  // The caller has discarded the memory, but only in its copy of the VM.
  if (level() >= kept_memory_level && shuts_down_before_deletion(next) &&
      vms_and_nodes.vm(vm_id{vm->id()})->has_suspension())
    return refuse_to_discard_caches(*vm, answer);
  if (how.now()) next.clear_trashing();
  if (!is_deleting(*vm) && !vm->has_test()) decide_trashing(*this, how, next);
  enter_phase(next, now(), pb::PHASE_DELETING);
  clear_verdict(next);
  if (level() != 0) clear_why(next);
  const bool waits = level() == 0 ? vm->node() != 0 : vms_and_nodes.is_present(node_id{vm->node()});
  if (waits) return store(std::move(next), answer);
  show_vm(next, answer);  // no node is running the VM, so it is deleted immediately
  delete_vm(*this, next, {});
}

/// Returns why a pending VM is waiting: a node that may have the newest replica is down, or a node
/// with its disk is up but cannot take it. Otherwise the current reason stays.
reason vm_commands::pending_reason(const pb::Vm& vm, const pb::Decision& verdict) const {
  if (const auto unreachable = unreachable_replica_nodes(vm); !unreachable.empty())
    return make_reason(reason::COPY_UNSEEN, {unreachable.front()});
  for (const auto location : locations_of(vm, vms_and_nodes.inventory()))
    for (const auto& node : verdict.rejected())
      if (node.node() == location && vms_and_nodes.is_present(node_id{location}) &&
          !node.why().empty())
        return because(make_reason(reason::HOME_CANNOT, {location}), node.why(0));
  return why_of(vm);
}

void vm_commands::place(const pb::VmPlace& request, pb::Answer& answer) {
  const auto vm = vms_and_nodes.vm(vm_id{request.vm()});
  if (!vm) return refuse(answer, errc::not_found, "there is no VM " + std::to_string(request.vm()));
  if (vm->generation() != request.generation())
    return refuse(answer, errc::conflict,
                  vm_label(*vm) + " has generation " + std::to_string(vm->generation()) + ", not " +
                      std::to_string(request.generation()));
  if (!is_pending(*vm)) return refuse_in_vm_state(*vm, "does not wait for a node", answer);
  pb::Decision verdict;
  pb::Vm next = *vm;
  if (find_node(next, request.decision(), verdict)) {
    next.set_generation(vm->generation() + 1);
    return store(std::move(next), answer);
  }
  if (level() != 0) set_why(next, now(), pending_reason(*vm, verdict));
  verdict = decision_at_level(std::move(verdict), level());
  set_verdict(next, verdict);
  vms_and_nodes.put_vm(std::move(next));
  unplaceable(vm->spec().name(), std::move(verdict), level(), answer);
}

// ---------------------------------------------------------------- queries

void query_vm(const machine::tables& t, const pb::VmRef& q, const permissions& caller,
              pb::Answer& out) {
  const auto tenant = tenant_or_default(q.tenant());
  const auto vm = t.vms_and_nodes.vm(tenant, q.name());
  if (!vm) return no_such_vm(t, out, tenant, q.name());
  *out.mutable_vm() = *vm;
  if (!caller.changes(tenant)) redact_secrets(*out.mutable_vm());
  show_coverage(t, caller, *out.mutable_vm());
}

void explain_vm(const machine::tables& t, const pb::VmExplain& q, pb::Answer& out) {
  const auto tenant = tenant_or_default(q.tenant());
  const auto vm = t.vms_and_nodes.vm(tenant, q.name());
  if (!vm) return no_such_vm(t, out, tenant, q.name());
  const auto in = without_reservation_for(t.vms_and_nodes.inventory(), *vm);
  auto& decision = *out.mutable_decision();
  if (explains_migration(in, *vm, q)) {
    decision = choose_migration_target(in, *vm, {});
    decision.set_node(vm->node());
    if (is_replicated(*vm)) decision.set_copy(node_for_replica(in, *vm).value());
    return;
  }
  const auto locations = locations_of(*vm, in);
  plan_options options;
  options.avoid = gave_up(*vm);
  options.locations = locations;
  options.resident = reserved_node_of(*vm);
  options.counts_trash = has_unplaced_disks(*vm);
  decision = plan(in, vm->spec(), options);
  if (decision.node() == 0) fix_as_pinned(in, *vm, options.resident, decision);
  if (vm->node() != 0) decision.set_node(vm->node());
}

}  // namespace

void assign(const command_context& w, pb::Vm& vm, node_id node) {
  check_warm_start(w, vm, node);
  if (w.level() != 0) adopt_disks(vm);
  vm.set_node(node.value());
  enter_phase(vm, w.now(), pb::PHASE_SCHEDULED);
  vm.set_pid(0);
  clear_why(vm);
  clear_verdict(vm);
  vm.clear_move_to();
  vm.clear_runs_as();
  vm.clear_outgrown();
  if (w.level() == 0) return;
  record_disk_location(vm);
  fit_machine(w.vms_and_nodes.inventory(), vm, w.now());
  adopt_addresses(w, vm);
  add_replicas(w.vms_and_nodes.inventory(), vm, w.time_ms);
  withdraw_removals(w.vms_and_nodes, vm, node);
  if (runs_as_placeholder(vm.spec(), *w.vms_and_nodes.inventory().find(node)->info))
    set_why(vm, w.now(), make_reason(reason::WILL_BE_PROCESS, {node.value()}));
}

void delete_vm_with_reason(const command_context& w, const pb::Vm& vm, const pb::VmAction& how,
                           reason::Code why) {
  pb::Answer ignored_answer;
  const auto without_memory =
      apply_action_to_saved_memory(w, std::make_shared<const pb::Vm>(vm), how, ignored_answer);
  vm_commands{w}.remove(without_memory, how, ignored_answer, why);
}

std::string advise(const command_context& w, const pb::VmSpec& vm, const advice& what) {
  if (w.level() < codes_level) return std::string{what.former};
  std::string command = "vm ";
  command += what.verb;
  return "`" + command + " " + vm.name() + "`" + std::string{what.does};
}

void no_such_vm(pb::Answer& answer, std::string_view tenant, std::string_view name) {
  std::string what = "there is no VM " + quote(name);
  if (tenant != tenant_or_default({})) what += " of tenant " + quote(tenant);
  refuse(answer, errc::not_found, std::move(what), "see `vm list`", {.names = {std::string{name}}});
}

void no_such_vm(const machine::tables& t, pb::Answer& answer, std::string_view tenant,
                std::string_view name) {
  pb::TrashRef which;
  which.set_tenant(std::string{tenant});
  which.set_name(std::string{name});
  pb::Answer not_in_trash;
  const auto* deleted = find_deleted(t, which, not_in_trash);
  if (deleted == nullptr) return no_such_vm(answer, tenant, name);
  auto why = model::in_trash_error(deleted->vm().spec());
  set_error(answer, why);
}

const rule_set& vm_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set vms{
      .commands = {{c::kVmCreateFieldNumber, 0, proposer::planned, size_check::asked,
                    replica_effect::run, data_flow::from_images, needs::vm_create,
                    run<&c::vm_create, &vm_commands::create>},
                   {c::kVmCheckFieldNumber, restored_identity_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::from_images,
                    needs::vm_create, run<&c::vm_check, check_vm>},
                   {c::kVmActionFieldNumber, 0, proposer::client, size_check::not_needed,
                    replica_effect::rescue, data_flow::within_tenant, authorize_vm_action,
                    run<&c::vm_action, &vm_commands::act>},
                   {c::kVmPlaceFieldNumber, 0, proposer::node, size_check::not_needed,
                    replica_effect::run, data_flow::none, needs::nodes_only,
                    run<&c::vm_place, &vm_commands::place>}},
      .queries = {{.field = q::kVmShowFieldNumber,
                   .needs = needs::vm_viewer,
                   .answer = reply_filtered<&q::vm_show, query_vm>},
                  {.field = q::kVmExplainFieldNumber,
                   .needs = needs::vm_viewer,
                   .answer = reply<&q::vm_explain, explain_vm>},
                  {.field = q::kVmListFieldNumber, .needs = needs::any_role, .list = list_vms},
                  {.field = q::kVmSearchFieldNumber, .needs = needs::any_role, .list = search_vms}},
      .names = {{pb::Complete::VMS, list_vm_names}}};
  return vms;
}

}  // namespace blixard::state
