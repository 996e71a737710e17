// Seeds with policies: two of them back up the VMs with disks and the state of the cluster, and a
// day has two seconds (driver::moment). A node does its run in steps while it has its lease, as
// runtime/backups/service.cpp does. The owner gives VMs the label and takes it away.
#include <string>

#include "messages/proto.hpp"
#include "runtime/state/policies.hpp"
#include "runtime/state/policy_view.hpp"
#include "tests/sim/driver.hpp"
#include "tests/sim/policy_model.hpp"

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

/// What the owner does next; an empty command: nothing.
pb::Command wish_of_owner(const state::machine& m, dice& chance) {
  pb::Command c;
  if (m.policies().target("/near") == nullptr) return policy_at("near", 120);
  if (m.policies().target("/far") == nullptr) return policy_at("far", 180);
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

}  // namespace

struct driver::run_work {
  pb::Run run;
  std::uint64_t steps = 0;  // that are left
  pb::Command end;
  pb::Command former_end;  // which comes again late
};

void driver::work_on_policies() {
  if (!common_.policy_checks || ticks_ % 5 != 0 || !state_->registration().registered() ||
      where_.witness || where_.generation != 0 || level() < state::policies_level)
    return;
  auto& chance = world_.chance();
  if (is_leader() && chance.one_in(3))
    if (const auto c = wish_of_owner(machine(), chance); c.op_case() != 0) tell(c);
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
    end.set_error(chance.chance(common_.policies) ? static_cast<std::uint32_t>(errc::internal) : 0);
  }
  if (work.steps != 0 && now_ns() >= where_.lease_end) {
    work.steps = 0;
    work.end.mutable_run_end()->set_error(static_cast<std::uint32_t>(errc::unavailable));
  }
  if (work.former_end.has_run_end() && chance.one_in(8)) tell(work.former_end);
  if (work.steps != 0) {
    --work.steps;
    return common_.policy_checks->works(work.run);
  }
  work.end.set_time_ms(moment().unix_ms);
  tell(work.end);
}

}  // namespace blixard::sim
