// Seeds with the `policies` fault. Two policies back up the VMs that have disks and the cluster
// state, and a day lasts two seconds (models/clock_model.hpp). A node performs a backup run in
// steps while it has its lease, as runtime/backups/targets/service.cpp does. The owner adds and
// removes the label that selects VMs for backup.
//
// One more VM has two replicas and migrates from node to node. Only the cluster's records of those
// replicas are simulated here; tests/sim/disks simulates their data.
#include <string>

#include "messages/domain/levels.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/proto.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/data/policy_view.hpp"
#include "tests/sim/driver/driver.hpp"
#include "tests/sim/models/policy_model.hpp"

namespace blixard::sim {
namespace {

constexpr std::uint64_t run_steps_max = 8;

pb::Command policy_at(const std::string& name, std::uint32_t minute) {
  pb::Command c;
  c.mutable_policy_create()->set_secrets("secret");
  auto& policy = *c.mutable_policy_create()->mutable_policy();
  policy.set_name(name);
  policy.set_minute(minute);
  policy.set_zone("UTC");
  policy.set_url("/" + name);
  policy.set_with_state(true);
  policy.mutable_keep()->set_days(1);
  policy.add_labels()->set_key(backed_up_label);
  policy.mutable_labels(0)->set_exists(true);
  return c;
}

/// Returns the owner's next command, or an empty command if there is none.
pb::Command next_owner_command(const state::machine& m, dice& chance) {
  pb::Command c;
  const auto lacks = [targets = m.policies().targets()](const char* url) {
    return std::ranges::count(targets, url, &pb::BackupTarget::url) == 0;
  };
  if (lacks("/near")) return policy_at("near", 120);
  if (lacks("/far")) return policy_at("far", 180);
  const auto vm = m.vm("default", "db" + std::to_string(chance.below(2)));
  if (!vm) return c;
  if (!vm->spec().labels().empty() && !chance.one_in(8)) {
    if (chance.one_in(8)) c.mutable_policy_run()->set_vm(vm->spec().name());
    return c;
  }
  auto& change = *c.mutable_vm_set();
  change.set_name(vm->spec().name());
  auto& spec = *(vm->spec().labels().empty() ? change.mutable_spec() : change.mutable_without());
  spec.add_labels()->set_key(backed_up_label);
  return c;
}

pb::Command create_migrating_vm(dice& chance) {
  pb::Command c;
  auto& create = *c.mutable_vm_create();
  create.mutable_spec()->set_name(migrating_vm_name);
  create.mutable_spec()->set_disk_bytes(1ULL << 20);
  create.mutable_spec()->set_copies(2);
  create.mutable_spec()->add_labels()->set_key(backed_up_label);
  const auto drawn = std::to_string(100'000'000 + chance.below(900'000'000));
  create.set_uuid("machine" + drawn);
  create.set_disk_id("disk-of" + drawn);
  return c;
}

/// Returns the next report of a running VM's guard about its replicas. Occasionally a replica goes
/// out of date and is resynchronised.
pb::Command next_replica_report(const pb::Vm& vm, dice& chance) {
  pb::Command c;
  auto& change = *c.mutable_copies_change();
  change.set_vm(vm.id());
  change.set_node(vm.node());
  change.set_generation(vm.copies_generation());
  change.add_stamped(vm.node());
  if (is_leaving(vm) || !vm.disks_open()) {
    change.set_what(is_leaving(vm) ? pb::CopiesChange::CLOSE : pb::CopiesChange::OPEN);
    return c;
  }
  if (vm.has_verifying()) {
    change.set_what(pb::CopiesChange::VERIFY);
    change.mutable_verified()->set_id(vm.verifying().id());
    change.mutable_verified()->mutable_judged();
    return c;
  }
  for (const auto& copy : vm.disks(0).copies()) {
    if (copy.node() == vm.node() || !chance.one_in(is_in_sync(copy) ? 12 : 3)) continue;
    change.set_what(is_in_sync(copy) ? pb::CopiesChange::OUT : pb::CopiesChange::IN_SYNC);
    change.set_copy(copy.node());
    change.add_stamped(copy.node());
    return c;
  }
  return {};
}

}  // namespace

/// Creates and migrates the VM. If the VM cannot be placed, it is deleted after a while.
void driver::manage_migrating_vm() {
  auto& chance = world_.chance();
  const auto vm = machine().vm("default", migrating_vm_name);
  if (!vm) return send_command(create_migrating_vm(chance));
  pb::Command c;
  if (vm->node() != 0 && vm->move_to() == 0 && chance.one_in(6)) {
    c.mutable_vm_move()->set_name(migrating_vm_name);
    c.mutable_vm_move()->set_to(any_ready_node());
    c.mutable_vm_move()->set_cold(true);
    send_command(c);
  } else if (vm->node() == 0 && chance.one_in(40)) {
    c.mutable_vm_action()->set_name(migrating_vm_name);
    c.mutable_vm_action()->set_action(pb::VM_DELETE);
    c.mutable_vm_action()->set_now(true);
    send_command(c);
  }
}

void driver::supervise_migrating_vm(const pb::Vm& vm) {
  const bool is_deleted = vm.desired() == pb::DESIRED_DELETED;
  const bool ends = is_deleted || is_leaving(vm);
  if (ends) where_.end_vm(vm.id());
  if (ends ? where_.runs(vm.id()) : !where_.running.contains(vm.id())) return;
  if (!is_deleted && (ends ? vm.disks_open() : vm.phase() == pb::PHASE_RUNNING)) {
    if (const auto c = next_replica_report(vm, world_.chance()); c.op_case() != 0) send_command(c);
    return;
  }
  pb::Command c;
  c.mutable_vm_report()->set_node(where_.id.value());
  auto& one = *c.mutable_vm_report()->add_vms();
  one.set_vm(vm.id());
  one.set_generation(vm.generation());
  one.set_phase(ends ? pb::PHASE_STOPPED : pb::PHASE_RUNNING);
  one.set_gone(is_deleted);
  send_command(c);
}

struct driver::run_work {
  pb::Run run;
  std::uint64_t steps = 0;  // remaining steps
  pb::Command end;
  pb::Command former_end;  // the previous run's end, sent again as a late duplicate
};

void driver::work_on_policies() {
  if (!common_.policy_checks || ticks_ % 5 != 0 || !state_->registration().registered() ||
      where_.witness || where_.generation != 0 || level() < policies_level)
    return;
  auto& chance = world_.chance();
  if (is_leader() && chance.one_in(3))
    if (const auto c = next_owner_command(machine(), chance); c.op_case() != 0) send_command(c);
  if (is_leader()) manage_migrating_vm();
  const auto migrating_vm = machine().vm("default", migrating_vm_name);
  if (migrating_vm && migrating_vm->node() == where_.id.value())
    supervise_migrating_vm(*migrating_vm);
  const auto* given = machine().policies().run_on(where_.id);
  if (given == nullptr || given->incarnation() != state_->registration().incarnation()) return;
  if (!run_) run_ = std::make_shared<run_work>();
  auto& work = *run_;
  if (work.run.id() != given->id()) {
    work.run = *given;
    work.steps = 1 + chance.below(run_steps_max);
    work.former_end = work.end;
    auto& end = *work.end.mutable_run_end();
    end.set_id(given->id());
    end.set_node(given->node());
    end.set_is_local(given->policy() == "near");
    end.set_error(chance.chance(common_.policies) ? static_cast<std::uint32_t>(errc::internal) : 0);
  }
  // The run fails if the lease has expired, or if the VM is now on another node and cannot be
  // snapshotted here.
  const auto vm = machine().vm(vm_id{given->vm_id()});
  const bool is_left = vm && vm->node() != 0 && vm->node() != given->node();
  if (work.steps != 0 && (is_left || now_ns() >= where_.lease_end)) {
    work.steps = 0;
    work.end.mutable_run_end()->set_error(static_cast<std::uint32_t>(errc::unavailable));
  }
  if (work.former_end.has_run_end() && chance.one_in(8)) send_command(work.former_end);
  if (work.steps != 0) {
    --work.steps;
    return common_.policy_checks->works(work.run);
  }
  work.end.set_time_ms(moment().unix_ms);
  send_command(work.end);
}

}  // namespace blixard::sim
