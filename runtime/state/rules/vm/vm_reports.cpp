// Applies the reports that nodes send about their VMs. A node is the source of truth for the VMs
// assigned to it, as long as the report has the VM's current generation. Any other report is stale,
// and is refused for that VM only.
#include <algorithm>
#include <optional>
#include <utility>

#include "messages/domain/drains.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/vm_job.hpp"
#include "messages/domain/vm_suspension.hpp"
#include "runtime/state/core/health.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/text_events.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/mobility.hpp"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/rules/data/disk_attachment.hpp"
#include "runtime/state/rules/data/files.hpp"
#include "runtime/state/rules/data/rollback.hpp"
#include "runtime/state/rules/vm/devices.hpp"
#include "runtime/state/rules/vm/firmware.hpp"
#include "runtime/state/rules/vm/jobs.hpp"
#include "runtime/state/rules/vm/migrations.hpp"
#include "runtime/state/rules/vm/suspension.hpp"
#include "runtime/state/rules/vm/tpm_and_windows.hpp"
#include "runtime/state/rules/vm/vm_set.hpp"
#include "runtime/state/rules/vm/warm.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

bool is_observable(pb::Phase p) noexcept {
  switch (p) {
    case pb::PHASE_STARTING:
    case pb::PHASE_RUNNING:
    case pb::PHASE_PAUSED:
    case pb::PHASE_STOPPING:
    case pb::PHASE_STOPPED:
    case pb::PHASE_FAILED:
    case pb::PHASE_DELETING:
    case pb::PHASE_SCHEDULED:
      return true;
    case pb::PHASE_PENDING:
    case pb::Phase_INT_MIN_SENTINEL_DO_NOT_USE_:
    case pb::Phase_INT_MAX_SENTINEL_DO_NOT_USE_:
      break;
  }
  return false;
}

bool is_desired_running_or_paused(const pb::Vm& vm) noexcept {
  return vm.desired() == pb::DESIRED_RUNNING || vm.desired() == pb::DESIRED_PAUSED;
}

/// Returns true if a VM that its node gave up on is retried: on another node or, if its disk binds
/// it to this node, here after its back-off.
bool is_retried_after_give_up(const pb::Vm& vm, std::uint32_t level) noexcept {
  const bool pinned = vm.spec().placement().node() != 0;
  if (level == 0) return is_desired_running_or_paused(vm) && !pinned;
  return is_desired_running_or_paused(vm) && vm.spec().restart().when() != pb::RESTART_NEVER &&
         (!pinned || has_any_disk(vm));
}

bool failed(const pb::VmReport::One& one) noexcept {
  return one.gave_up() || one.phase() == pb::PHASE_FAILED;
}

/// Returns true if the VM has run for at least the longest back-off, so that earlier failures no
/// longer count. A run of unknown length, during which the node's clock went back, also qualifies.
bool ran_long_enough(const pb::Vm& vm, const moment& now) noexcept {
  const auto since_ms =
      now.level >= health_level ? healthy_since_ms(vm) : std::optional{vm.phase_ms()};
  if (vm.phase() != pb::PHASE_RUNNING || !since_ms) return false;
  const auto ran_ms = now.time_ms - *since_ms;
  return ran_ms < 0 || ran_ms >= std::int64_t{vm.spec().restart().backoff_max_seconds()} * 1000;
}

bool same_observation(const pb::Vm& a, const pb::Vm& b) {
  const auto same_disk = [](const pb::Disk& x, const pb::Disk& y) {
    return x.format() == y.format() && x.guest_bytes() == y.guest_bytes();
  };
  return std::ranges::equal(a.disks(), b.disks(), same_disk) && a.phase() == b.phase() &&
         a.backend() == b.backend() && a.pid() == b.pid() && is_same(why_of(a), why_of(b)) &&
         a.accelerator() == b.accelerator() && a.taken_index() == b.taken_index() &&
         a.runs_as().SerializeAsString() == b.runs_as().SerializeAsString() &&
         a.health() == b.health() && is_same(a.health_why(), b.health_why()) &&
         a.live() == b.live() && is_same(a.not_live(), b.not_live()) &&
         a.has_next() == b.has_next() && same_tpm_and_windows(a, b) &&
         a.started_as().SerializeAsString() == b.started_as().SerializeAsString() &&
         a.missing_addresses() == b.missing_addresses() && a.booted() == b.booted() &&
         a.disks_reason() == b.disks_reason() && a.disks_size() == b.disks_size() &&
         a.drained_opener() == b.drained_opener() &&
         a.outage().until_ms() == b.outage().until_ms() &&
         std::ranges::equal(a.reported_addresses(), b.reported_addresses());
}

/// Returns true if the guest has all of the VM's disks. A disk can be attached in the state before
/// it is hot-plugged into the guest.
bool has_all_disks(const pb::Vm& vm, const pb::VmReport::One& one) {
  const auto made =
      std::ranges::count_if(vm.disks(), [](const auto& d) { return d.image().empty(); });
  return !one.has_disks() || one.disks() >= made;
}

/// Records which disks are smaller in the guest than in the state. A report that was made before
/// the last `disk set` refers to another size, and is ignored for that disk.
void record_guest_sizes(pb::Vm& vm, const pb::VmReport::One& one) {
  for (auto& disk : *vm.mutable_disks())
    for (const auto& size : one.disk_sizes())
      if (size.name() == disk.name() && size.bytes() == disk.bytes())
        disk.set_guest_bytes(size.guest_bytes() < disk.bytes() ? size.guest_bytes() : 0);
}

/// Cuts the node's text down to its first line, which is what lists show (shortened further to fit
/// the terminal). The other lines may be the end of the console output. Returns false if there was
/// only one line.
bool keep_first_line(reason& why) {
  const auto end = why.said().find('\n');
  if (end != std::string::npos) why.mutable_said()->resize(end);
  const bool inside = why.has_because() && keep_first_line(*why.mutable_because());
  return end != std::string::npos || inside;
}

/// Returns true for the pause with which a guest may begin, and for its end.
bool is_part_of_start(const reason& event, const pb::Vm& before, const pb::Vm& now,
                      std::uint32_t level) {
  if (level < problems_level || now.desired() != pb::DESIRED_RUNNING || now.events().empty() ||
      now.events().rbegin()->why().code() != reason::RUNS)
    return false;
  return event.code() == reason::RESUMED ||
         (event.code() == reason::PAUSED && !event.has_because() &&
          before.phase() != pb::PHASE_RUNNING);
}

/// A cold migration may be cancelled after the node has begun to stop the guest. The node then
/// reports that at once.
bool follows_late_cancellation(const pb::Vm& vm, std::int64_t now_ms) {
  constexpr std::int64_t report_delay_max_ms = 10'000;
  for (int i = vm.events_size(); i-- > 0;) {
    const auto& event = vm.events(i);
    if (event.why().code() == reason::RUNS) break;
    if (event.why().code() == reason::MOVE_CANCELLED && event.why().n_size() > 1)
      return now_ms - event.time_ms() <= report_delay_max_ms;
  }
  return false;
}

class vm_report_applier : command_context {
 public:
  explicit vm_report_applier(const command_context& w) : command_context(w) {}

  void apply_all(const pb::VmReport& report, pb::Answer& answer);

 private:
  [[nodiscard]] std::string apply_one(node_id from, const pb::VmReport::One& one);
  [[nodiscard]] pb::Vm after_give_up(const pb::Vm& vm, const pb::VmReport::One& one) const;
  [[nodiscard]] pb::Vm after_clean_exit(const pb::Vm& vm, const pb::VmReport::One& one) const;
  [[nodiscard]] pb::Vm observed(const pb::Vm& vm, const pb::VmReport::One& one) const;
  void note_outages(pb::Vm& vm, const pb::VmReport::One& one) const;
  [[nodiscard]] bool apply_work_files(const pb::Vm& vm, const pb::VmReport::One& one);
  void release_target_reservation(const pb::Vm& vm);
  [[nodiscard]] pb::Vm after_cold_migration(const pb::Vm& vm, const pb::VmReport::One& one) const;
};

/// Call this while the VM still has its previous phase.
void vm_report_applier::note_outages(pb::Vm& vm, const pb::VmReport::One& one) const {
  if (level() < problems_level) return;
  // A freeze is reported for as long as the run lasts, and may be part of a recorded outage.
  const auto frozen_ms = std::min(one.frozen_since_ms(), std::int64_t{1} << 53U);
  const bool is_ahead = level() >= one_clock_level && frozen_ms > time_ms;  // a wrong host clock
  if (frozen_ms > vm.outage().until_ms() && !is_ahead) {
    begin_outage(vm, now(), make_reason(reason::WAS_FROZEN), frozen_ms);
    if (vm.outage().since_ms() == frozen_ms)
      end_outage(vm, now(),
                 frozen_ms + std::clamp<std::int64_t>(one.frozen_for_ms(), 1, frozen_ms));
  }
  const auto why = reported(one, level());
  const bool has_reason = why.code() != reason::NOTHING;
  const bool is_stalled = one.phase() == pb::PHASE_PAUSED && has_reason &&
                          vm.desired() == pb::DESIRED_RUNNING && vm.phase() == pb::PHASE_RUNNING;
  const bool has_guest = one.phase() == pb::PHASE_RUNNING || one.phase() == pb::PHASE_PAUSED;
  const bool is_same_guest = has_guest && (vm.pid() == 0 || one.pid() == vm.pid());
  // After a planned reboot, the node may be undrained before it has reported its VMs.
  const auto node = vms_and_nodes.node(node_id{vm.node()});
  const bool is_planned =
      is_expected_back(*node, time_ms) && (node->draining() || one.off_since_ms() != 0);
  if ((is_same_guest && !is_stalled) || why.code() == reason::FINISHED || was_told_to_end(vm) ||
      is_planned || follows_late_cancellation(vm, time_ms))
    return;
  if (one.off_since_ms() == 0) return begin_outage(vm, now(), why, time_ms);
  begin_outage(vm, now(), make_reason(reason::NODE_DOWN, {vm.node()}),
               std::min(std::max(one.off_since_ms(), vm.phase_ms()), time_ms));
}

/// Makes the VM pending again. The node that gave up on it is retried only after a back-off.
pb::Vm vm_report_applier::after_give_up(const pb::Vm& vm, const pb::VmReport::One& one) const {
  pb::Vm out = vm;
  note_outages(out, one);
  if (ran_long_enough(vm, now())) reset_give_ups(out);
  if (vm.phase() != pb::PHASE_FAILED) out.set_crashes(vm.crashes() + 1);
  count_give_up(out, now());
  lose_memory(out, now());
  if (level() != 0) {
    record_disk_formats(out, one.disk_format(), false);
    // A process does not open a disk: its data is in its work directory.
    leave_files(out, one.untouched() && one.backend() != pb::BACKEND_PROCESS);
  }
  out.set_generation(vm.generation() + 1);
  out.set_node(0);
  enter_phase(out, now(), pb::PHASE_PENDING);
  apply_health_report(out, now(), one);
  out.set_pid(0);
  out.clear_accelerator();
  const auto why = because(make_reason(reason::NODE_GAVE_UP, {vm.node()}), reported(one, level()));
  emit_event(out, now(), why);
  auto first = why;
  if (level() != 0 && keep_first_line(first)) {
    auto& all = *out.add_rejected();
    all.set_node(vm.node());
    add_reason(all, why, level());
  }
  set_why(out, now(), std::move(first));
  return out;
}

/// Marks a VM that exited cleanly as stopped, so that it is not restarted.
pb::Vm vm_report_applier::after_clean_exit(const pb::Vm& vm, const pb::VmReport::One& one) const {
  pb::Vm out = vm;
  reset_give_ups(out);
  out.set_generation(vm.generation() + 1);
  out.set_desired(pb::DESIRED_STOPPED);
  out.set_force_stop(false);
  enter_phase(out, now(), pb::PHASE_STOPPED);
  out.set_backend(one.backend());
  out.set_pid(0);
  out.clear_accelerator();
  record_disk_formats(out, one.disk_format(), true);
  auto why = reported(one, level());
  if (level() >= codes_level) {
    if (why.code() != reason::FINISHED) why = because(make_reason(reason::FINISHED), why);
    set_why(out, now(), why);
    emit_event(out, now(), std::move(why));
  } else {
    set_why(out, now(), why);
    emit_event(out, now(), verbatim_reason(finished_text(out.reason())));
  }
  if (out.outgrown()) leave_unsuitable_node(*this, out);
  return out;
}

pb::Vm vm_report_applier::observed(const pb::Vm& vm, const pb::VmReport::One& one) const {
  pb::Vm out = vm;
  const bool deleting = vm.desired() == pb::DESIRED_DELETED;
  const auto phase = deleting ? pb::PHASE_DELETING : failed(one) ? pb::PHASE_FAILED : one.phase();
  if (phase != pb::PHASE_RUNNING && ran_long_enough(vm, now())) reset_give_ups(out);
  if (phase == pb::PHASE_FAILED && vm.phase() != phase) out.set_crashes(vm.crashes() + 1);
  note_outages(out, one);
  enter_phase(out, now(), phase);
  out.set_backend(one.backend());
  out.set_pid(one.pid());
  auto why = reported(one, level());
  out.set_accelerator(bounded(one.accelerator(), limits::name_max_bytes));
  if (level() >= machines_level) record_started_machine(out, one, level());
  if (level() >= tpm_level) apply_tpm_and_windows_report(out, now(), one);
  const bool is_down = phase == pb::PHASE_STOPPED || phase == pb::PHASE_FAILED;
  // Saved memory resumes with the same virtual hardware and disks as before.
  const bool is_saved = vm.has_suspension();
  if (!is_saved) apply_runs_as_report(out, one, is_down);
  if (level() >= pending_growth_level) record_guest_sizes(out, one);
  if (level() >= drained_replicas_level && one.drained_opener() != 0)
    out.set_drained_opener(one.drained_opener());
  if (level() >= missing_addresses_level && !vm.nics().empty() && !(is_saved && is_down))
    out.set_missing_addresses(one.missing_addresses());
  if (level() >= lans_level) *out.mutable_reported_addresses() = one.reported_addresses();
  if (level() >= set_all_level && phase == pb::PHASE_RUNNING && one.backend() == pb::BACKEND_QEMU)
    out.set_booted(true);
  if (level() >= live_migration_level) {
    out.set_live(one.live());
    out.clear_not_live();
    if (one.has_not_live()) *out.mutable_not_live() = bounded_reason(one.not_live());
  }
  if (level() != 0) {
    // A node gives no reason when it is asked to stop a VM that is already stopped: keep the old
    // one.
    const bool stays_stopped = vm.phase() == pb::PHASE_STOPPED && phase == pb::PHASE_STOPPED;
    if (stays_stopped && why.code() == reason::NOTHING) why = why_of(vm);
    // For a VM that is being deleted, keep only a reason that explains why it has not stopped yet.
    if (deleting && one.phase() != pb::PHASE_STOPPING) why.Clear();
    record_disk_formats(out, one.disk_format(),
                        phase == pb::PHASE_RUNNING && has_all_disks(out, one));
  }
  set_why(out, now(), std::move(why));
  // Record events in causal order: "running" before "healthy", and "unhealthy" before "stopped".
  if (phase != pb::PHASE_RUNNING) apply_health_report(out, now(), one);
  // A guest may first be reported while it is paused, for example until its replicas answer.
  if (level() >= problems_level && phase == pb::PHASE_PAUSED && !is_saved &&
      (vm.pid() != out.pid() || vm.phase() == pb::PHASE_STARTING) && !vm.has_arrival())
    emit_observation(out, now(), running_reason(out));
  if (auto event = state::observed(vm, out); event.code() != reason::NOTHING &&
                                             !is_part_of_start(event, vm, out, level()) &&
                                             (!is_saved || phase == pb::PHASE_FAILED))
    emit_observation(out, now(), std::move(event));
  if (phase == pb::PHASE_RUNNING) apply_health_report(out, now(), one);
  if (level() != 0) out.set_disks_reason(bounded(one.disks_reason(), limits::reason_max_bytes));
  const bool has_just_stopped = !is_saved && phase == pb::PHASE_STOPPED && vm.phase() != phase &&
                                vm.desired() == pb::DESIRED_STOPPED;
  if (level() != 0 && has_just_stopped) apply_disk_changes(*this, out);
  if (has_just_stopped && out.outgrown()) leave_unsuitable_node(*this, out);
  return out;
}

/// Binds a process to its node while it has files there, unless they are deleted when it
/// exits. Returns true if the VM has changed.
bool vm_report_applier::apply_work_files(const pb::Vm& vm, const pb::VmReport::One& one) {
  if (level() < process_files_level || one.backend() != pb::BACKEND_PROCESS ||
      !one.has_has_files() || vm.desired() == pb::DESIRED_DELETED)
    return false;
  const bool binds = one.has_files() && !is_deleted_on_exit(vm.spec());
  if (binds ? !vm.disks().empty() : !is_bound_by_work_files(vm)) return false;
  pb::Vm out = vm;
  if (binds)
    bind_to_work_files(out, derive_disk_id(applied, time_ms, "work/" + std::to_string(vm.id())));
  else
    out.clear_disks();
  if (binds && vm.move_to() != 0) {  // its first file is newer than the migration
    out.clear_move_to();
    out.set_generation(vm.generation() + 1);
    emit_event(out, now(), make_reason(reason::STAYS, {vm.node(), 1}));
  }
  vms_and_nodes.put_vm(std::move(out));
  return true;
}

/// Releases the capacity reserved on the migration target, so that the VM itself can use it.
void vm_report_applier::release_target_reservation(const pb::Vm& vm) {
  if (!vm.has_move()) return;
  pb::Vm unreserved = vm;
  unreserved.clear_move();
  vms_and_nodes.put_vm(std::move(unreserved));
}

/// Completes a cold migration: the VM has stopped on the source node and is assigned to the target.
pb::Vm vm_report_applier::after_cold_migration(const pb::Vm& vm,
                                               const pb::VmReport::One& one) const {
  pb::Vm out = vm;
  if (level() >= drained_replicas_level) {
    if (one.drained_opener() != 0) out.set_drained_opener(one.drained_opener());
    // Record why the VM was killed, if it was.
    if (one.phase() == pb::PHASE_STOPPED && vm.phase() != one.phase() && one.has_why())
      emit_event(out, now(), because(make_reason(reason::STOPPED), reported(one, level())));
  }
  // With replica lag, disks that were neither closed nor drained may have writes only on this node.
  // The VM then stays, unless its owner has given up this replica.
  const bool is_drained = out.drained_opener() != 0 && out.drained_opener() == vm.disks_opener();
  const bool has_disk_here = replica_on(vm, node_id{vm.node()}) != nullptr;
  if (vm.disks_open() && !is_drained && vm.spec().copy_lag_seconds() != 0 && has_disk_here) {
    out.set_generation(vm.generation() + 1);
    emit_event(out, now(), make_reason(reason::STAYS, {vm.node()}));
    assign_with_fitting_spec(*this, out, node_id{vm.node()}, {.resident = node_id{vm.node()}});
    if (!is_desired_running_or_paused(vm)) enter_phase(out, now(), pb::PHASE_STOPPED);
    return out;
  }
  const node_id to{vm.move_to()};
  leave_files(out, false);
  out.set_generation(vm.generation() + 1);
  out.clear_move_to();
  plan_options options;
  const auto locations = locations_of(vm, vms_and_nodes.inventory());
  options.locations = locations;
  const bool wanted = is_desired_running_or_paused(vm);
  const auto& in = vms_and_nodes.inventory();
  const bool is_damaged = would_migrate_to_damage(in, vm, to);
  const bool can_run = fits(in, vm.spec(), to, options) ||
                       (vm.outgrown() && fits(in, with_effective_spec(vm).spec(), to, options));
  if (wanted && (is_damaged || !can_run)) {
    out.set_node(0);
    out.set_pid(0);
    enter_phase(out, now(), pb::PHASE_PENDING);
    const auto why =
        make_reason(is_damaged ? reason::HAS_DAMAGED_REPLICA : reason::TARGET_CANNOT, {to.value()});
    set_why(out, now(), why);
    emit_event(out, now(), why);
    return out;
  }
  emit_event(out, now(), make_reason(reason::MOVED, {vm.node(), to.value()}));
  assign_with_fitting_spec(*this, out, to, options);
  if (vm.desired() == pb::DESIRED_STOPPED) enter_phase(out, now(), pb::PHASE_STOPPED);
  return out;
}

/// Applies the report about one VM. Returns why it is refused, or an empty string.
std::string vm_report_applier::apply_one(node_id from, const pb::VmReport::One& one) {
  const vm_id id{one.vm()};
  const std::string label = "vm " + to_string(id) + ": ";
  auto vm = vms_and_nodes.vm(id);
  if (!vm) return label + "not known";
  if (node_id{vm->node()} != from) return label + "not assigned to node " + to_string(from);
  if (vm->generation() != one.generation())
    return label + "generation " + std::to_string(one.generation()) + ", now " +
           std::to_string(vm->generation());
  if (!is_observable(one.phase()) || !pb::Backend_IsValid(one.backend()))
    return label + "no phase or backend that a node can report";
  // Ignore the last report of a failed resume: the VM stays suspended and keeps its reason.
  if (is_suspended(*vm) && should_be_suspended(*vm) && one.phase() == pb::PHASE_STARTING &&
      one.memory().step() == pb::MemoryReport::SAVED)
    return {};
  if (vm->has_arrival()) {
    apply_arrival_report(*this, *vm, one);
    vm = vms_and_nodes.vm(id);
  }
  if (apply_work_files(*vm, one)) vm = vms_and_nodes.vm(id);
  if (vm->generation() != one.generation()) return {};
  if (apply_warm_start_report(*this, *vm, one)) vm = vms_and_nodes.vm(id);
  if (apply_device_report(*this, *vm, one)) vm = vms_and_nodes.vm(id);
  if (apply_job_report(*this, *vm, one)) vm = vms_and_nodes.vm(id);
  // The job has ended and is being deleted.
  if (!vm || vm->generation() != one.generation()) return {};
  const bool ended = one.phase() == pb::PHASE_STOPPED || failed(one);
  const auto stored = std::exchange(vm, with_memory_report(*this, vm, one));
  if (vm->generation() != stored->generation()) {
    vms_and_nodes.put_vm(*vm);
  } else if (vm->desired() == pb::DESIRED_DELETED && one.gone()) {
    delete_vm(*this, *vm, from);
  } else if (level() != 0 && ended && is_leaving(*vm) && vm->desired() != pb::DESIRED_DELETED) {
    release_target_reservation(*vm);
    auto moved = after_cold_migration(*vm, one);
    if (level() >= replica_repair_level && is_fully_stopped(moved))
      apply_disk_changes(*this, moved);
    vms_and_nodes.put_vm(std::move(moved));
  } else if (level() != 0 && one.finished() && is_desired_running_or_paused(*vm)) {
    vms_and_nodes.put_vm(after_clean_exit(*vm, one));
  } else if (one.gave_up() && is_retried_after_give_up(*vm, level())) {
    vms_and_nodes.put_vm(after_give_up(*vm, one));
  } else if (pb::Vm now = observed(*vm, one); vm != stored || !same_observation(now, *vm)) {
    vms_and_nodes.put_vm(std::move(now));
  }
  if (vm = one.has_move() ? vms_and_nodes.vm(id) : nullptr; vm)
    apply_attempt_report(*this, *vm, one.move());
  return {};
}

void vm_report_applier::apply_all(const pb::VmReport& report, pb::Answer& answer) {
  const node_id from{report.node()};
  if (!vms_and_nodes.node(from))
    return refuse(answer, errc::not_found, "there is no node " + to_string(from));
  auto* refused = answer.mutable_lines();
  for (const auto& one : report.vms())
    if (std::string why = apply_one(from, one); !why.empty()) refused->add_lines(std::move(why));
  for (const auto& one : report.vms()) drop_former_disks(*this, vm_id{one.vm()});
}

}  // namespace

const rule_set& report_rules() {
  using c = pb::Command;
  static const rule_set reports{
      .commands = {{c::kVmReportFieldNumber, 0, proposer::node, size_check::not_needed,
                    replica_effect::run, data_flow::none, needs::nodes_only,
                    run<&c::vm_report, &vm_report_applier::apply_all>}}};
  return reports;
}

}  // namespace blixard::state
