// See suspension.hpp.
#include "runtime/state/rules/vm/suspension.hpp"

#include <algorithm>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "messages/domain/vm_suspension.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"

namespace blixard::state {
namespace {

using updates = pb::MemoryReport;
using saved = pb::Suspension;

/// Formats a command for a hint, such as "`vm resume web`".
std::string typed_for(const pb::Vm& vm, std::string_view verb, std::string_view flag = {}) {
  const auto& spec = vm.spec();
  std::string out = "`vm " + std::string{verb} + " " + spec.name();
  if (spec.tenant() != default_tenant) out += " --tenant " + spec.tenant();
  if (!flag.empty()) out += " " + std::string{flag};
  return out + "`";
}

void refuse_about(const pb::Vm& vm, const std::string& why, std::string hint, pb::Answer& answer) {
  refuse(answer, errc::invalid_state, "VM " + quote(vm.spec().name()) + " " + why, std::move(hint));
}

/// Describes the state for an error message. The VM must have Vm.suspension set.
std::string how_it_is(const pb::Vm& vm) {
  if (is_suspended(vm)) return "is suspended";
  return vm.suspension().step() == saved::SAVING ? "is being suspended" : "is being resumed";
}

/// Sets the desired state and starts a new generation, so that the node acts and reports again.
void wish_for(pb::Vm& vm, pb::Desired desired) {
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
  const auto no = [&](const std::string& why, std::string hint) {
    refuse_about(vm, why, std::move(hint), answer);
    return false;
  };
  const bool is_up = vm.phase() == pb::PHASE_RUNNING || vm.phase() == pb::PHASE_PAUSED;
  if (!is_up || vm.desired() == pb::DESIRED_STOPPED)
    return no(
        "is " + std::string{phase_name(is_up ? pb::PHASE_STOPPING : vm.phase())} + ", not running",
        {});
  if (vm.backend() != pb::BACKEND_QEMU)
    return no("is a process, whose memory cannot be saved",
              typed_for(vm, "pause") + " pauses it without saving its memory");
  if (!vm.spec().devices().empty())
    return no("has host device " + quote(vm.spec().devices(0)) + ", whose state cannot be saved",
              typed_for(vm, "pause") + " pauses it without saving its memory");
  if (vm.move_to() != 0)
    return no("is migrating to node " + std::to_string(vm.move_to()),
              "wait for the migration, or cancel it with " + typed_for(vm, "migrate", "--abort"));
  if (!vm.joining().empty() || std::ranges::any_of(vm.disks(), &pb::Disk::leaving))
    return no("has a disk that is being attached or detached",
              typed_for(vm, "show") + " shows which disk");
  return true;
}

void suspend_vm(const at_work& w, pb::Vm vm, pb::Answer& answer) {
  if (is_to_be_suspended(vm)) {
    *answer.mutable_vm() = std::move(vm);
    return;
  }
  // A VM that its host suspended is already saved. It only loses the automatic resume.
  if (!vm.has_suspension()) {
    if (!may_be_suspended(vm, answer)) return;
    enter_step(vm, saved::SAVING);
    *vm.mutable_suspension()->mutable_begun() = begun_now(w);
    enter(vm, w.now(), pb::PHASE_STOPPING);
    clear_why(vm);
  }
  if (vm.why().code() == reason::WAITS_WITH_MEMORY) vm.mutable_why()->set_n(1, 0);
  vm.mutable_suspension()->set_asked(true);
  vm.mutable_suspension()->set_was_paused(vm.desired() == pb::DESIRED_PAUSED);
  wish_for(vm, pb::DESIRED_STOPPED);
  note(vm, w.now(), reason::TOLD_TO_SUSPEND);
  *answer.mutable_vm() = vm;
  w.vms_and_nodes.put_vm(std::move(vm));
}

void resume_vm(const at_work& w, pb::Vm vm, pb::Answer& answer) {
  if (!w.vms_and_nodes.is_there(node_id{vm.node()}))
    return refuse_about(
        vm, "has its saved memory on node " + std::to_string(vm.node()) + ", which is down",
        "wait for that node, or boot the VM without its memory: " +
            typed_for(vm, "start", "--discard-memory"),
        answer);
  if (vm.desired() == pb::DESIRED_RUNNING) {
    *answer.mutable_vm() = std::move(vm);
    return;
  }
  wish_for(vm, pb::DESIRED_RUNNING);
  note(vm, w.now(), reason::TOLD_TO_RESUME);
  if (is_suspended(vm)) {  // otherwise the node cancels the save, if it still can
    enter_step(vm, saved::LOADING);
    *vm.mutable_suspension()->mutable_begun() = begun_now(w);
    enter(vm, w.now(), pb::PHASE_SCHEDULED);
  }
  clear_why(vm);
  *answer.mutable_vm() = vm;
  w.vms_and_nodes.put_vm(std::move(vm));
}

/// Discards the saved memory and sets the desired state to `desired`, so that the action that
/// follows is a change of state and is not ignored.
vm_ptr without_memory(const at_work& w, pb::Vm vm, pb::Desired desired) {
  // A node automatically resumes a VM that was suspended for a host shutdown, so the VM may already
  // be running.
  if (is_suspended(vm) && !is_to_be_suspended(vm) && w.vms_and_nodes.is_there(node_id{vm.node()}))
    vm.set_phase(pb::PHASE_STOPPING);
  vm.clear_suspension();
  vm.set_desired(desired);
  if (!injected(bug::discard_keeps_memory)) vm.set_restarts(vm.restarts() + 1);
  clear_why(vm);
  note(vm, w.now(), reason::MEMORY_DISCARDED);
  if (!w.vms_and_nodes.is_there(node_id{vm.node()})) {  // only the memory bound it to that node
    leave_files(vm, false);
    vm.set_node(0);
  }
  return std::make_shared<const pb::Vm>(std::move(vm));
}

// ---------------------------------------------------------------- node reports

/// Returns the cause from a memory report, with the same size limits as the reason of a VM report.
reason cause_in(const updates& said_of_it, std::uint32_t level) {
  pb::VmReport::One one;
  *one.mutable_why() = said_of_it.why();
  return reported(one, level);
}

void not_saved(const at_work& w, pb::Vm& vm, const reason& cause) {
  note(vm, w.now(), because(make_reason(reason::NOT_SUSPENDED), cause));
  if (is_to_be_suspended(vm)) {
    const bool paused = vm.suspension().was_paused();
    wish_for(vm, paused ? pb::DESIRED_PAUSED : pb::DESIRED_RUNNING);
    enter(vm, w.now(), paused ? pb::PHASE_PAUSED : pb::PHASE_RUNNING);
  }
  vm.clear_suspension();
}

void not_loaded(const at_work& w, pb::Vm& vm, reason cause) {
  cause.clear_then();  // the node does not retry
  const auto why = because(make_reason(reason::NOT_RESUMED), cause);
  wish_for(vm, pb::DESIRED_STOPPED);
  enter_step(vm, saved::SAVED);
  enter(vm, w.now(), pb::PHASE_STOPPED);
  vm.set_pid(0);
  set_why(vm, w.now(), why);
  note(vm, w.now(), why);
}

void has_memory(const at_work& w, pb::Vm& vm, const updates& said_of_it) {
  const bool is_whole = said_of_it.step() != updates::SAVING;
  // If the node is about to retry the start, the VM still counts as being resumed.
  const bool loads = said_of_it.step() == updates::LOADING ||
                     (is_whole && !is_to_be_suspended(vm) && vm.has_suspension() &&
                      vm.suspension().step() == saved::LOADING);
  enter_step(vm, !is_whole ? saved::SAVING : loads ? saved::LOADING : saved::SAVED);
  auto& s = *vm.mutable_suspension();
  s.set_bytes(said_of_it.bytes());
  s.set_percent(std::min(said_of_it.percent(), std::uint32_t{100}));
  if (!is_whole || s.saved_ms() != 0) return;
  s.set_saved_ms(w.time_ms);
  note(vm, w.now(), make_reason(reason::SUSPENDED, {vm.node(), said_of_it.bytes()}));
}

void has_none(const at_work& w, pb::Vm& vm, const pb::VmReport::One& one) {
  const auto cause = cause_in(one.memory(), w.level());
  const bool runs = one.phase() == pb::PHASE_RUNNING || one.phase() == pb::PHASE_PAUSED;
  if (one.memory().step() == updates::RESUMED)
    note(vm, w.now(), reason::RESUMED_FROM_MEMORY);
  else if (!runs || cause.code() != reason::NOTHING)  // otherwise the save was cancelled in time
    lose_memory(vm, w.now(), cause);
  vm.clear_suspension();
  // Reset the phase, so that the rest of the report is handled as an ordinary stop.
  if (vm.phase() == pb::PHASE_STOPPED) vm.set_phase(pb::PHASE_STOPPING);
}

}  // namespace

vm_ptr act_on_memory(const at_work& w, const vm_ptr& vm, const pb::VmAction& action,
                     pb::Answer& answer) {
  const auto what = action.action();
  if (what == pb::VM_SUSPEND && w.level() >= suspension_level) {
    suspend_vm(w, *vm, answer);
    return nullptr;
  }
  if (!vm->has_suspension() || !pb::VmActionKind_IsValid(what)) return vm;
  if (what == pb::VM_DELETE || (what == pb::VM_STOP && action.force()))
    return without_memory(w, *vm, pb::DESIRED_RUNNING);
  if (what == pb::VM_START && action.discard_memory())
    return without_memory(w, *vm, pb::DESIRED_STOPPED);
  if (what == pb::VM_START || what == pb::VM_RESUME) {
    resume_vm(w, *vm, answer);
    return nullptr;
  }
  auto hint = typed_for(*vm, "resume") + " first";
  if (what == pb::VM_STOP)
    hint += ", so that its guest can shut down; " + typed_for(*vm, "stop", "--force") +
            " discards its memory";
  if (what == pb::VM_RESTART)
    hint += "; " + typed_for(*vm, "start", "--discard-memory") + " boots it without its memory";
  refuse_about(*vm, how_it_is(*vm), std::move(hint), answer);
  return nullptr;
}

vm_ptr with_memory_report(const at_work& w, const vm_ptr& vm, const pb::VmReport::One& one) {
  const auto step = one.memory().step();
  const bool has_file =
      step == updates::SAVING || step == updates::SAVED || step == updates::LOADING;
  const bool is_wanted =
      vm->desired() == pb::DESIRED_RUNNING || vm->desired() == pb::DESIRED_PAUSED;
  const bool host_has_saved = has_file && is_wanted && vm->move_to() == 0;
  if (w.level() < suspension_level || !(vm->has_suspension() || host_has_saved)) return vm;
  pb::Vm out = *vm;
  if (out.why().code() == reason::WAITS_WITH_MEMORY) clear_why(out);
  const bool has_failed = one.gave_up() || one.phase() == pb::PHASE_FAILED;
  if (step == updates::NOT_SAVED)
    not_saved(w, out, cause_in(one.memory(), w.level()));
  else if (step == updates::NOT_LOADED)
    not_loaded(w, out, cause_in(one.memory(), w.level()));
  else if (!has_file)
    has_none(w, out, one);
  else if (has_failed && is_wanted && out.suspension().asked())
    not_loaded(w, out, reported(one, w.level()));
  else
    has_memory(w, out, one.memory());
  if (out.SerializeAsString() == vm->SerializeAsString()) return vm;
  return std::make_shared<const pb::Vm>(std::move(out));
}

pb::Vm waiting_with_memory(const at_work& w, pb::Vm vm) {
  const auto why =
      make_reason(reason::WAITS_WITH_MEMORY, {vm.node(), is_to_be_suspended(vm) ? 0U : 1U});
  vm.set_generation(vm.generation() + 1);
  enter_step(vm, saved::SAVED);  // an assumption, until the node is back and reports
  enter(vm, w.now(), pb::PHASE_STOPPED);
  vm.set_pid(0);
  set_why(vm, w.now(), why);
  note(vm, w.now(), why);
  return vm;
}

void lose_memory(pb::Vm& vm, const moment& now, const reason& cause) {
  if (!vm.has_suspension()) return;
  vm.clear_suspension();
  note(vm, now, because(make_reason(reason::MEMORY_LOST), cause));
}

bool has_no_saved_memory(const pb::Vm& vm, pb::Answer& answer) {
  if (!vm.has_suspension()) return true;
  refuse_about(vm, how_it_is(vm) + ", and changing its disks would invalidate its saved memory",
               typed_for(vm, "resume") + " first; " + typed_for(vm, "stop", "--force") +
                   " discards its memory",
               answer);
  return false;
}

pb::Task suspension_of(const pb::Vm& vm) {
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
