// Seeds with `jobs`: VMs with `--ttl` and `--on-exit delete`, whose owner changes and lifts both
// while leaders come and go. The nodes' calendars are minutes apart, and their clocks may drift.
//
// The same command that gives a flag writes into the VM's labels what it allows, in the
// simulation's true time. The product reads no label, so they judge it: nothing is deleted before
// its time or without the flag.
#include <string>
#include <utility>

#include "messages/proto.hpp"
#include "runtime/state/rules/vm/jobs.hpp"
#include "tests/sim/driver/driver.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim {
namespace {

constexpr const char* job_name = "job";
constexpr const char* job_check = "no VM goes unasked";
constexpr const char* not_before = "not-before";
constexpr const char* on_exit_label = "on-exit";

void record_promise(pb::VmSpec& spec, const char* key, std::uint64_t value) {
  auto& label = *spec.add_labels();
  label.set_key(key);
  label.set_value(std::to_string(value));
}

std::uint64_t promised(const pb::Vm& vm, const char* key) {
  for (const auto& label : vm.spec().labels())
    if (label.key() == key) return std::stoull(label.value());
  return 0;
}

/// A clock may be a tenth fast.
void give_time(pb::VmSpec& spec, std::uint64_t seconds, std::uint64_t now) {
  spec.set_ttl_seconds(static_cast<std::uint32_t>(seconds));
  record_promise(spec, not_before, seconds == 0 ? UINT64_MAX : now + seconds * 900 * ms);
}

void give_on_exit(pb::VmSpec& spec, bool goes) {
  spec.set_on_exit(goes ? pb::ON_EXIT_DELETE : pb::ON_EXIT_KEEP);
  record_promise(spec, on_exit_label, goes ? 1 : 0);
}

}  // namespace

/// Behind each entry, on every node.
void driver::judge_job(const entry& e) {
  if (common_.jobs == 0) return;
  const auto now = machine().vm("default", job_name);
  const auto before = std::exchange(job_, now);
  const bool follows = std::exchange(job_index_, e.index).next() == e.index;
  if (!follows || !before || before->desired() == pb::DESIRED_DELETED ||
      (now && now->desired() != pb::DESIRED_DELETED))
    return;
  pb::Command c;
  if (!parse(c, e.data)) c.Clear();
  const bool has_ended = c.vm_report().vms_size() == 1 && c.vm_report().vms(0).has_end();
  world_.trace("job_goes", where_.id, before->id(), has_ended ? 1 : 0);
  if (c.has_vm_expire() && world_.now() < promised(*before, not_before))
    throw failure(job_check, "a VM is deleted before its time is up");
  if (!c.has_vm_expire() && !(has_ended && promised(*before, on_exit_label) == 1))
    throw failure(job_check, "a VM is deleted that has not ended with --on-exit delete");
}

void driver::look_after_job(const pb::Vm& vm) {
  const bool goes = vm.desired() == pb::DESIRED_DELETED;
  const bool runs = vm.desired() == pb::DESIRED_RUNNING && where_.running.contains(vm.id());
  if (vm.node() != where_.id.value() || (!goes && !(runs && world_.chance().one_in(25)))) return;
  where_.end_vm(vm.id());
  pb::Command c;
  c.mutable_vm_report()->set_node(where_.id.value());
  auto& one = *c.mutable_vm_report()->add_vms();
  one.set_vm(vm.id());
  one.set_generation(vm.generation());
  one.set_backend(pb::BACKEND_PROCESS);
  one.set_phase(goes ? pb::PHASE_DELETING : pb::PHASE_STOPPED);
  one.set_gone(goes);
  one.set_finished(!goes);
  one.mutable_end()->add_output("done");
  if (!goes) one.mutable_end()->set_exit_code(0);
  tell(c);
}

/// At any node, whose calendar the command then has.
void driver::own_job(const pb::Vm* vm) {
  auto& chance = world_.chance();
  if (vm == nullptr ? !is_leader() : !chance.chance(common_.jobs)) return;
  pb::Command c;
  c.set_time_ms(moment().unix_ms);
  auto& spec =
      vm == nullptr ? *c.mutable_vm_create()->mutable_spec() : *c.mutable_vm_set()->mutable_spec();
  const bool has_time = vm == nullptr || chance.one_in(2);
  if (has_time) give_time(spec, chance.one_in(5) ? 0 : 1, world_.now());
  if (vm == nullptr || !has_time) give_on_exit(spec, chance.one_in(2));
  if (vm == nullptr) {
    spec.set_name(job_name);
    spec.mutable_process()->add_argv("/bin/true");
    return propose_own(to_slice(c));
  }
  c.mutable_vm_set()->set_name(job_name);
  c.mutable_vm_set()->add_fields(has_time ? pb::VmSpec::kTtlSecondsFieldNumber
                                          : pb::VmSpec::kOnExitFieldNumber);
  tell(c);
}

void driver::work_on_jobs() {
  if (common_.jobs == 0 || common_.as_foreseen || ticks_ % 10 != 0 ||
      !state_->registration().registered() || machine().inventory()->level < state::jobs_level)
    return;
  const auto vm = machine().vm("default", job_name);
  if (vm) look_after_job(*vm);
  own_job(vm.get());
}

}  // namespace blixard::sim
