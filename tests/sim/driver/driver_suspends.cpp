// Seeds with the `suspends` fault. One VM is suspended and resumed by its owner, and also by its
// host, which does not always report that to the cluster. The VM's node validates the saved memory
// with the product's rule and reports as runtime/vm/hooks/suspension_hook.cpp does. The VM has no
// disk, so it starts on another node whenever that is allowed.
//
// Saved memory is checked like a frozen run: it may resume only if the VM has not been started on
// any node since. Resuming counts as a start, so the same memory cannot run twice.
#include <algorithm>
#include <array>

#include "messages/domain/levels.hpp"
#include "messages/domain/vm_suspension.hpp"
#include "messages/proto.hpp"
#include "runtime/state/rules/vm/suspension.hpp"
#include "tests/sim/driver/driver.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim {
namespace {

constexpr const char* suspendable_vm_name = "nap";
constexpr const char* memory_check = "saved memory";

bool was_discarded_after(const pb::Vm& vm, std::uint64_t index) {
  return std::ranges::any_of(vm.events(), [index](const pb::VmEvent& e) {
    return e.index() > index && e.why().code() == pb::Why::MEMORY_DISCARDED;
  });
}

}  // namespace

/// Removes saved memory from which the VM may no longer resume.
void driver::validate_saved_memory(const pb::Vm& vm) {
  auto& memory = where_.suspend_state.memory;
  if (!memory) return;
  const bool is_here = vm.node() == where_.id.value();
  if (is_here && can_resume_from(vm, {memory->of.placed, memory->restarts})) return;
  if (is_here && vm.has_suspension())
    throw failure(memory_check,
                  "a VM is still suspended, but its node may not use the saved memory");
  memory.reset();
}

/// Returns true if the VM starts now. If the VM has saved memory, it resumes from that.
bool driver::prepare_resume(std::uint64_t id) {
  const auto vm = machine().vm(vm_id{id});
  if (vm->spec().name() != suspendable_vm_name) return true;
  auto& here = where_.suspend_state;
  if (vm->desired() == pb::DESIRED_STOPPED || world_.now() < here.host_returns_at) return false;
  validate_saved_memory(*vm);
  here.restarts = vm->restarts();
  here.has_resumed = here.memory.has_value();
  if (!here.memory) return true;
  if (was_discarded_after(*vm, here.memory->index))
    throw failure(memory_check, "a VM resumes from memory that its owner has discarded");
  where_.runs_of[id] = here.memory->of;
  world_.vm_resumes(where_, id);
  world_.trace("vm_resume", where_.id, id, here.memory->of.number);
  if (!has(mutant::memory_used_twice)) here.memory.reset();
  return true;
}

/// Performs one step of the guard of a running guest. Returns the memory state that the node
/// reports.
pb::MemoryReport::Step driver::save_memory(const pb::Vm& vm) {
  auto& chance = world_.chance();
  auto& here = where_.suspend_state;
  const bool host_stops = !common_.checks_forecast && chance.one_in(12);
  if (!should_be_suspended(vm) && !host_stops)
    return here.has_resumed ? pb::MemoryReport::RESUMED : pb::MemoryReport::NONE;
  if (!where_.running.contains(vm.id()) || chance.one_in(3)) return pb::MemoryReport::SAVING;
  if (chance.one_in(6)) return pb::MemoryReport::NOT_SAVED;
  here.memory = {where_.runs_of.at(vm.id()), here.restarts, machine().applied_index().value()};
  where_.end_vm(vm.id());
  world_.trace("vm_suspend", where_.id, vm.id(), here.memory->of.number);
  if (host_stops) {
    here.host_returns_at = world_.now() + chance.below(1500 * ms);
    here.is_silent = chance.one_in(2);
  }
  return pb::MemoryReport::SAVED;
}

void driver::supervise_suspendable_vm(const pb::Vm& vm) {
  auto& here = where_.suspend_state;
  validate_saved_memory(vm);
  if (vm.node() != where_.id.value()) return;
  if (here.restarts != vm.restarts() ||
      (vm.desired() == pb::DESIRED_STOPPED && !vm.has_suspension()))
    where_.end_vm(vm.id());
  const auto lives = [&] {
    return where_.running.contains(vm.id()) || where_.frozen.contains(vm.id());
  };
  pb::Command c;
  c.mutable_vm_report()->set_node(where_.id.value());
  auto& one = *c.mutable_vm_report()->add_vms();
  one.set_vm(vm.id());
  one.set_generation(vm.generation());
  one.set_backend(pb::BACKEND_QEMU);
  const auto step = lives()       ? save_memory(vm)
                    : here.memory ? pb::MemoryReport::SAVED
                                  : pb::MemoryReport::NONE;
  one.mutable_memory()->set_step(step);
  if (lives())
    one.set_phase(step == pb::MemoryReport::SAVING ? pb::PHASE_STOPPING : pb::PHASE_RUNNING);
  else
    one.set_phase(vm.desired() == pb::DESIRED_STOPPED ? pb::PHASE_STOPPED : pb::PHASE_SCHEDULED);
  if (!here.is_silent || world_.now() >= here.host_returns_at) send_command(c);
}

void driver::manage_suspendable_vm(const pb::Vm* vm) {
  if (!is_leader() || common_.checks_forecast || machine().applied_index() < core().commit())
    return;
  auto& chance = world_.chance();
  if (vm != nullptr && !chance.chance(common_.suspends)) return;
  pb::Command c;
  if (vm == nullptr) {
    auto& spec = *c.mutable_vm_create()->mutable_spec();
    spec.set_name(suspendable_vm_name);
    spec.set_backend(pb::BACKEND_PROCESS);  // the backend that all simulated nodes offer
    spec.mutable_process()->add_argv("/bin/true");
  } else {
    constexpr std::array actions{pb::VM_SUSPEND, pb::VM_SUSPEND, pb::VM_RESUME, pb::VM_START,
                                 pb::VM_START,   pb::VM_STOP,    pb::VM_RESTART};
    auto& action = *c.mutable_vm_action();
    action.set_name(suspendable_vm_name);
    action.set_action(actions[chance.below(actions.size())]);
    action.set_force(chance.one_in(2));
    action.set_discard_memory(chance.one_in(3));
  }
  propose_own(to_slice(c));
}

void driver::work_on_suspends() {
  if (common_.suspends == 0 || ticks_ % 10 != 0 || !state_->registration().registered() ||
      machine().inventory()->level < suspension_level)
    return;
  const auto vm = machine().vm("default", suspendable_vm_name);
  if (vm && vm->has_suspension() && vm->node() == 0)
    throw failure(memory_check, "a VM has saved memory but no node");
  if (vm) supervise_suspendable_vm(*vm);
  manage_suspendable_vm(vm.get());
}

}  // namespace blixard::sim
