// Seeds with the `jobs` fault: a VM with `--ttl` and `--on-exit delete`, whose owner changes and
// clears both settings while leaders change. A day lasts two seconds
// (models/clock_model.hpp).
//
// Each command that changes a setting also records in the VM's labels what the setting allows, in
// the simulation's true time. The product ignores those labels, so they serve as the oracle: the VM
// must not be deleted early or without the setting.
#include <string>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/proto.hpp"
#include "runtime/state/rules/vm/jobs.hpp"
#include "tests/sim/driver/driver.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim {
namespace {

constexpr const char* job_name = "job";
constexpr const char* job_check = "no unrequested deletion";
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

/// Sets a TTL of half a day, or none. It may end early by the tolerance of the clocks.
void assign_ttl(pb::VmSpec& spec, bool has_ttl, std::uint64_t now) {
  spec.set_ttl_seconds(has_ttl ? 43'200 : 0);
  record_promise(spec, not_before, has_ttl ? now + 998 * ms : UINT64_MAX);
}

void assign_on_exit(pb::VmSpec& spec, bool deleting) {
  spec.set_on_exit(deleting ? pb::ON_EXIT_DELETE : pb::ON_EXIT_KEEP);
  record_promise(spec, on_exit_label, deleting ? 1 : 0);
}

}  // namespace

/// Checks that a deletion of the job was allowed. Runs after each entry, on every node.
void driver::check_job_deletion(const entry& e) {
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
    throw failure(job_check, "a VM is deleted before its TTL has expired");
  if (!c.has_vm_expire() && !(has_ended && promised(*before, on_exit_label) == 1))
    throw failure(job_check, "a VM is deleted although it did not exit with --on-exit delete");
}

void driver::supervise_job(const pb::Vm& vm) {
  const bool deleting = vm.desired() == pb::DESIRED_DELETED;
  const bool runs = vm.desired() == pb::DESIRED_RUNNING && where_.running.contains(vm.id());
  if (vm.node() != where_.id.value() || (!deleting && !(runs && world_.chance().one_in(25))))
    return;
  where_.end_vm(vm.id());
  pb::Command c;
  c.mutable_vm_report()->set_node(where_.id.value());
  auto& one = *c.mutable_vm_report()->add_vms();
  one.set_vm(vm.id());
  one.set_generation(vm.generation());
  one.set_backend(pb::BACKEND_PROCESS);
  one.set_phase(deleting ? pb::PHASE_DELETING : pb::PHASE_STOPPED);
  one.set_gone(deleting);
  one.set_finished(!deleting);
  one.mutable_end()->add_output("done");
  if (!deleting) one.mutable_end()->set_exit_code(0);
  send_command(c);
}

/// Creates the job on the leader, or changes it from any node. The command carries that node's
/// wall-clock time.
void driver::manage_job(const pb::Vm* vm) {
  auto& chance = world_.chance();
  if (vm == nullptr ? !is_leader() : !chance.chance(common_.jobs)) return;
  pb::Command c;
  c.set_time_ms(host_clock().unix_ms);
  auto& spec =
      vm == nullptr ? *c.mutable_vm_create()->mutable_spec() : *c.mutable_vm_set()->mutable_spec();
  const bool has_time = vm == nullptr || chance.one_in(2);
  if (has_time) assign_ttl(spec, !chance.one_in(5), world_.now());
  if (vm == nullptr || !has_time) assign_on_exit(spec, chance.one_in(2));
  if (vm == nullptr) {
    spec.set_name(job_name);
    spec.mutable_process()->add_argv("/bin/true");
    return propose_own(to_slice(c));
  }
  c.mutable_vm_set()->set_name(job_name);
  c.mutable_vm_set()->add_fields(has_time ? pb::VmSpec::kTtlSecondsFieldNumber
                                          : pb::VmSpec::kOnExitFieldNumber);
  send_command(c);
}

void driver::work_on_jobs() {
  if (common_.jobs == 0 || common_.checks_forecast || ticks_ % 10 != 0 ||
      !state_->registration().registered() || machine().inventory()->level < one_clock_level)
    return;
  const auto vm = machine().vm("default", job_name);
  if (vm) supervise_job(*vm);
  manage_job(vm.get());
}

}  // namespace blixard::sim
