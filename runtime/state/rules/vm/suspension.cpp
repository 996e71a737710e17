// See suspension.hpp.
#include "runtime/state/rules/vm/suspension.hpp"

#include <algorithm>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/domain/vm_suspension.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"

namespace blixard::state {
namespace {

using memory_report = pb::MemoryReport;
using saved = pb::Suspension;

/// Formats a command for a hint, such as "`vm resume web`".
std::string suspension_hint_command(const pb::Vm& vm, std::string_view verb,
                                    std::string_view flag = {}) {
  const auto& spec = vm.spec();
  std::string out = "`vm " + std::string{verb} + " " + spec.name();
  if (spec.tenant() != default_tenant) out += " --tenant " + spec.tenant();
  if (!flag.empty()) out += " " + std::string{flag};
  return out + "`";
}

void refuse_suspension_action(const pb::Vm& vm, const std::string& why, std::string hint,
                              pb::Answer& answer) {
  refuse(answer, errc::invalid_state, "VM " + quote(vm.spec().name()) + " " + why, std::move(hint));
}

/// Sets the desired state and starts a new generation, so that the node acts and reports again.
void request_desired_state(pb::Vm& vm, pb::Desired desired) {
  vm.set_generation(vm.generation() + 1);
  vm.set_desired(desired);
  vm.set_force_stop(false);
}

void enter_step(pb::Vm& vm, saved::Step step) {
  const bool is_new = !vm.has_suspension() || vm.suspension().step() != step;
  auto& s = *vm.mutable_suspension();
  if (!is_new) return;
  s.set_step(step);
  s.clear_percent();
  s.clear_begun();
  if (step == saved::SAVING) s.clear_saved_ms();
}

// ---------------------------------------------------------------- commands

bool may_be_suspended(const pb::Vm& vm, pb::Answer& answer) {
  const auto reject = [&](const std::string& why, std::string hint) {
    refuse_suspension_action(vm, why, std::move(hint), answer);
    return false;
  };
  if (vm.backend() != pb::BACKEND_QEMU)
    return reject("is a process, whose memory cannot be saved",
                  suspension_hint_command(vm, "pause") + " pauses it without saving its memory");
  if (!vm.spec().devices().empty())
    return reject(
        "has host device " + quote(vm.spec().devices(0)) + ", whose state cannot be saved",
        suspension_hint_command(vm, "pause") + " pauses it without saving its memory");
  if (!vm.joining().empty() || std::ranges::any_of(vm.disks(), &pb::Disk::leaving))
    return reject("has a disk that is being attached or detached",
                  suspension_hint_command(vm, "show") + " shows which disk");
  return true;
}

void suspend_vm(const command_context& w, pb::Vm vm, pb::Answer& answer) {
  if (should_be_suspended(vm)) {
    *answer.mutable_vm() = std::move(vm);
    return;
  }
  // A VM that its host suspended is already saved. It only loses the automatic resume.
  if (!vm.has_suspension()) {
    if (!may_be_suspended(vm, answer)) return;
    enter_step(vm, saved::SAVING);
    *vm.mutable_suspension()->mutable_begun() = current_task_origin(w);
    enter_phase(vm, w.now(), pb::PHASE_STOPPING);
    clear_why(vm);
  }
  if (vm.why().code() == reason::WAITS_WITH_MEMORY) vm.mutable_why()->set_n(1, 0);
  vm.mutable_suspension()->set_asked(true);
  vm.mutable_suspension()->set_was_paused(vm.desired() == pb::DESIRED_PAUSED);
  request_desired_state(vm, pb::DESIRED_STOPPED);
  emit_event(vm, w.now(), reason::TOLD_TO_SUSPEND);
  *answer.mutable_vm() = vm;
  w.vms_and_nodes.put_vm(std::move(vm));
}

void resume_vm(const command_context& w, pb::Vm vm, pb::Answer& answer) {
  if (!w.vms_and_nodes.is_present(node_id{vm.node()}))
    return refuse_suspension_action(
        vm, "has its saved memory on node " + std::to_string(vm.node()) + ", which is down",
        "wait for that node, or boot the VM without its memory: " +
            suspension_hint_command(vm, "start", "--discard-memory"),
        answer);
  if (vm.desired() == pb::DESIRED_RUNNING) {
    *answer.mutable_vm() = std::move(vm);
    return;
  }
  request_desired_state(vm, pb::DESIRED_RUNNING);
  emit_event(vm, w.now(), reason::TOLD_TO_RESUME);
  if (is_suspended(vm)) {  // otherwise the node cancels the save, if it still can
    enter_step(vm, saved::LOADING);
    *vm.mutable_suspension()->mutable_begun() = current_task_origin(w);
    enter_phase(vm, w.now(), pb::PHASE_SCHEDULED);
  }
  clear_why(vm);
  *answer.mutable_vm() = vm;
  w.vms_and_nodes.put_vm(std::move(vm));
}

/// Discards the saved memory and sets the desired state to `desired`, so that the action that
/// follows is a change of state and is not ignored.
vm_ptr with_memory_discarded(const command_context& w, pb::Vm vm, pb::Desired desired) {
  // A node automatically resumes a VM that was suspended for a host shutdown, so the VM may already
  // be running.
  if (is_suspended(vm) && !should_be_suspended(vm) &&
      w.vms_and_nodes.is_present(node_id{vm.node()}))
    vm.set_phase(pb::PHASE_STOPPING);
  vm.clear_suspension();
  vm.set_desired(desired);
  if (!injected(bug::discard_keeps_memory)) vm.set_restarts(vm.restarts() + 1);
  clear_why(vm);
  emit_event(vm, w.now(), reason::MEMORY_DISCARDED);
  if (!w.vms_and_nodes.is_present(node_id{vm.node()})) {  // only the memory bound it to that node
    leave_files(vm, false);
    vm.set_node(0);
  }
  return std::make_shared<const pb::Vm>(std::move(vm));
}

// ---------------------------------------------------------------- node reports

/// Returns the cause from a memory report, with the same size limits as the reason of a VM report.
reason memory_report_cause(const memory_report& memory, std::uint32_t level) {
  pb::VmReport::One report;
  *report.mutable_why() = memory.why();
  return reported(report, level);
}

void handle_save_failure(const command_context& w, pb::Vm& vm, const reason& cause) {
  emit_event(vm, w.now(), because(make_reason(reason::NOT_SUSPENDED), cause));
  if (should_be_suspended(vm)) {
    const bool paused = vm.suspension().was_paused();
    request_desired_state(vm, paused ? pb::DESIRED_PAUSED : pb::DESIRED_RUNNING);
    enter_phase(vm, w.now(), paused ? pb::PHASE_PAUSED : pb::PHASE_RUNNING);
  }
  vm.clear_suspension();
}

void handle_load_failure(const command_context& w, pb::Vm& vm, reason cause) {
  cause.clear_then();  // the node does not retry
  const auto why = because(make_reason(reason::NOT_RESUMED), cause);
  request_desired_state(vm, pb::DESIRED_STOPPED);
  enter_step(vm, saved::SAVED);
  enter_phase(vm, w.now(), pb::PHASE_STOPPED);
  vm.set_pid(0);
  set_why(vm, w.now(), why);
  emit_event(vm, w.now(), why);
}

void handle_memory_file(const command_context& w, pb::Vm& vm, const memory_report& memory) {
  const bool is_complete = memory.step() != memory_report::SAVING;
  // If the node is about to retry the start, the VM still counts as being resumed.
  const bool loads = memory.step() == memory_report::LOADING ||
                     (is_complete && !should_be_suspended(vm) && vm.has_suspension() &&
                      vm.suspension().step() == saved::LOADING);
  enter_step(vm, !is_complete ? saved::SAVING : loads ? saved::LOADING : saved::SAVED);
  auto& s = *vm.mutable_suspension();
  s.set_bytes(memory.bytes());
  s.set_percent(std::min(memory.percent(), std::uint32_t{100}));
  if (!is_complete || s.saved_ms() != 0) return;
  s.set_saved_ms(w.time_ms);
  emit_event(vm, w.now(), make_reason(reason::SUSPENDED, {vm.node(), memory.bytes()}));
}

void handle_no_memory_file(const command_context& w, pb::Vm& vm, const pb::VmReport::One& report) {
  const auto cause = memory_report_cause(report.memory(), w.level());
  const bool runs = report.phase() == pb::PHASE_RUNNING || report.phase() == pb::PHASE_PAUSED;
  if (report.memory().step() == memory_report::RESUMED)
    emit_event(vm, w.now(), reason::RESUMED_FROM_MEMORY);
  else if (!runs || cause.code() != reason::NOTHING)  // otherwise the save was cancelled in time
    lose_memory(vm, w.now(), cause);
  vm.clear_suspension();
  // Reset the phase, so that the rest of the report is handled as an ordinary stop.
  if (vm.phase() == pb::PHASE_STOPPED) vm.set_phase(pb::PHASE_STOPPING);
}

}  // namespace

vm_ptr apply_action_to_saved_memory(const command_context& w, const vm_ptr& vm,
                                    const pb::VmAction& action, pb::Answer& answer) {
  const auto what = action.action();
  if (what == pb::VM_SUSPEND && w.level() >= suspension_level) {
    suspend_vm(w, *vm, answer);
    return nullptr;
  }
  if (!vm->has_suspension()) return vm;
  if (what == pb::VM_DELETE || (what == pb::VM_STOP && action.force()))
    return with_memory_discarded(w, *vm, pb::DESIRED_RUNNING);
  if (what == pb::VM_START && action.discard_memory())
    return with_memory_discarded(w, *vm, pb::DESIRED_STOPPED);
  if (what != pb::VM_START && what != pb::VM_RESUME) return vm;
  resume_vm(w, *vm, answer);
  return nullptr;
}

void refuse_to_discard_caches(const pb::Vm& vm, pb::Answer& answer) {
  refuse_suspension_action(
      vm, "is suspended, and a disk that outlives it lacks the writes that are in its saved memory",
      "run " + suspension_hint_command(vm, "resume") + " first, so that the guest can shut down; " +
          suspension_hint_command(vm, "stop", "--force") + " gives those writes up",
      answer);
}

vm_ptr with_memory_report(const command_context& w, const vm_ptr& vm,
                          const pb::VmReport::One& report) {
  const auto step = report.memory().step();
  const bool has_file = step == memory_report::SAVING || step == memory_report::SAVED ||
                        step == memory_report::LOADING;
  const bool is_wanted =
      vm->desired() == pb::DESIRED_RUNNING || vm->desired() == pb::DESIRED_PAUSED;
  const bool host_has_saved = has_file && is_wanted && vm->move_to() == 0;
  if (w.level() < suspension_level || !(vm->has_suspension() || host_has_saved)) return vm;
  pb::Vm out = *vm;
  if (out.why().code() == reason::WAITS_WITH_MEMORY) clear_why(out);
  const bool has_failed = report.gave_up() || report.phase() == pb::PHASE_FAILED;
  if (step == memory_report::NOT_SAVED)
    handle_save_failure(w, out, memory_report_cause(report.memory(), w.level()));
  else if (step == memory_report::NOT_LOADED)
    handle_load_failure(w, out, memory_report_cause(report.memory(), w.level()));
  else if (!has_file)
    handle_no_memory_file(w, out, report);
  else if (has_failed && is_wanted && out.suspension().asked())
    handle_load_failure(w, out, reported(report, w.level()));
  else
    handle_memory_file(w, out, report.memory());
  if (out.SerializeAsString() == vm->SerializeAsString()) return vm;
  return std::make_shared<const pb::Vm>(std::move(out));
}

pb::Vm waiting_with_memory(const command_context& w, pb::Vm vm) {
  const auto why =
      make_reason(reason::WAITS_WITH_MEMORY, {vm.node(), should_be_suspended(vm) ? 0U : 1U});
  vm.set_generation(vm.generation() + 1);
  enter_step(vm, saved::SAVED);  // an assumption, until the node is back and reports
  enter_phase(vm, w.now(), pb::PHASE_STOPPED);
  vm.set_pid(0);
  set_why(vm, w.now(), why);
  emit_event(vm, w.now(), why);
  return vm;
}

void lose_memory(pb::Vm& vm, const moment& now, const reason& cause) {
  if (!vm.has_suspension()) return;
  vm.clear_suspension();
  emit_event(vm, now, because(make_reason(reason::MEMORY_LOST), cause));
}

pb::Task suspension_task_of(const pb::Vm& vm) {
  const auto& s = vm.suspension();
  pb::Task out;
  out.set_id(s.begun().index());
  out.set_key(out.id() != 0 ? task_key(out.id())
                            : "memory/" + vm.spec().tenant() + "/" + vm.spec().name());
  out.set_by(s.begun().by());
  out.set_since_ms(s.has_begun() ? s.begun().time_ms() : vm.phase_ms());
  out.set_tenant(vm.spec().tenant());
  out.set_vm(vm.spec().name());
  out.set_node(vm.node());
  const bool saves = s.step() == saved::SAVING;
  out.set_kind(saves ? pb::Task::SUSPEND : pb::Task::RESUME);
  if (!saves) out.set_percent(std::min(s.percent(), std::uint32_t{99}));
  *out.add_waits() = saves ? make_reason(reason::SAVES_MEMORY, {s.bytes()})
                           : make_reason(reason::LOADS_MEMORY, {s.percent()});
  return out;
}

}  // namespace blixard::state
