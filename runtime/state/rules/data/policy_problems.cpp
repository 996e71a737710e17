// Finds the problems of policies (problems.hpp): work that has failed, was skipped or cannot begin,
// and VMs and disks that no policy backs up. A policy that follows has standby_problems.cpp for its
// copies.
#include <algorithm>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "messages/domain/disk_as_vm.hpp"
#include "messages/domain/labels.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/problem_search.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/policies.hpp"

namespace blixard::state {
namespace {

constexpr std::int64_t unprotected_after_ms = 86'400'000;
/// A leader begins a run within a second. This allows for differences between the nodes' clocks.
constexpr std::int64_t schedule_overdue_ms = 3'600'000;

/// Describes what a policy selects by name or label, but does not find.
std::string unmatched_by(const pb::Policy& policy, const std::set<std::string_view>& covered) {
  if (policy.action() == pb::Policy::FOLLOW || policy.has_sweep()) return {};
  for (const auto& name : policy.vms())
    if (!covered.contains(name)) return "no VM named " + name;
  return covered.empty() && !policy.labels().empty() ? "no VMs" : "";
}

/// A restored VM, as after a failover, continues one that was backed up, so it gets no day of
/// grace. A copy beside its original, which starts out of services, is a new VM.
bool is_old_enough_for_backups(const pb::Vm& vm, std::int64_t now_ms) {
  return now_ms - vm.created_ms() >= unprotected_after_ms ||
         (vm.restored_ms() != 0 && !vm.spec().out_of_services());
}

}  // namespace

void problem_search::check_policies() {
  std::set<std::string> with_local_backups;
  in_.covers.items.for_each([&](const auto& i) {
    const pb::Cover& row = *i.message;
    const auto* policy = row.has_followed() ? nullptr : in_.policies.find(policy_key_of(row));
    if (policy == nullptr) return;
    check_rival(row);
    if (row.is_local()) with_local_backups.emplace(policy_key_of(row));
    if (row.vm_id() != 0) covered_[policy_key_of(row)].insert(row.vm());
    if (policy->paused()) return;
    is_power_policy(*policy) ? check_skipped_switch(row) : check_backup(*policy, row);
  });
  in_.policies.items().for_each([&](const auto& i) {
    if (!is_power_policy(*i.message)) return;
    auto& selected = covered_[key_of_policy(*i.message)];
    in_.vms.for_each([&](const vm_ptr& vm) {
      if (policy_selects(*i.message, *vm)) selected.insert(vm->spec().name());
    });
  });
  in_.policies.items().for_each([&](const auto& i) {
    const pb::Policy& policy = *i.message;
    check_policy(policy);
    if (!policy.accepts_local_target() &&
        (policy.is_target_local() || with_local_backups.contains(key_of_policy(policy))))
      report_local_target(policy);
  });
  check_unprotected();
}

void problem_search::report_local_target(const pb::Policy& policy) {
  const subject about{std::string{tenant_of(policy)}, policy.name()};
  add(alert_kinds::backup_local, "policy/" + key_of_policy(policy) + "/local", about,
      {"the target " + policy.url() + " of policy " + about.text() +
           " is on the same file system as the disks, so one failure would destroy both",
       "if a mount is missing, mount it, and run `policy set " + about.text() +
           " --init` and `policy run " + about.text() +
           "`; otherwise choose another target with --to, or accept this one with `policy "
           "set " +
           about.text() + " --local-target on`"});
}

void problem_search::check_backup(const pb::Policy& policy, const pb::Cover& row) {
  const auto warning = warning_of(policy, row);
  const bool is_waiting = row.owed() || row.test_owed();
  if (!has_problem(row) && warning.empty() && !is_waiting) return;
  const auto key = "backup/" + row.key();
  const subject about{row.tenant(), row.vm()};
  const auto what =
      std::string{policy.action() == pb::Policy::SNAPSHOT ? "the snapshot of " : "the backup of "} +
      (row.vm_id() == 0 ? "the cluster state" : noun_of_vm(row.vm_id()) + " " + about.text()) +
      " by policy " + row.policy();
  const auto name = subject{std::string{tenant_of(policy)}, policy.name()}.text();
  const auto fix = "remove the cause, then run `policy run " + name + "`";
  const std::vector<std::string> again{"policy", "run", name};
  std::vector<std::string> test_again{"backup", "test", about.text()};
  auto test_text = "`backup test " + about.text();
  if (!policy.expect().empty()) {  // a manual test does not take that from the policy
    test_again.insert(test_again.end(), {"--expect", policy.expect()});
    test_text += " --expect " + quote(policy.expect());
  }
  // An attempt that will be repeated is no problem yet, but does not resolve an earlier failure.
  if (row.has_failure() && (!row.owed() || is_known(key + "/failed")))
    add(alert_kinds::backup_failed, key + "/failed", about,
        {with_cause(what + " has failed", row.failure()), fix, again});
  if (!warning.empty())
    add(alert_kinds::policy_broken, key + "/warning", about,
        {what + " has a warning: " + warning, fix, again});
  if (row.late_ms() != 0)
    add(alert_kinds::backup_late, key + "/late", about,
        {with_cause(what + " is overdue", row.failure()), fix, again});
  if (row.test().verdict() == pb::BackupTest::FAILED)
    add(alert_kinds::backup_test_failed, key + "/test", about,
        {with_cause(what + " has failed its restore test", row.test().why()),
         "take a new backup, then run " + test_text + "`", test_again});
  if (row.has_untried() && policy.tests())
    add(alert_kinds::policy_skipped, key + "/untested", about,
        {with_cause(what + " could not be tested", row.untried().why()),
         "remove the cause, then run " + test_text + "`", test_again});
  if (is_waiting && row.vm_id() != 0) check_waiting_run(row, what);
}

/// A run that no node can begin never fails, and would be late only at the next scheduled time.
void problem_search::check_waiting_run(const pb::Cover& row, const std::string& what) {
  vm_ptr vm;
  if (!stands_for_disk(row.vm_id())) {
    if (const auto* known = in_.vms.find(vm_name{row.tenant(), row.vm()})) vm = *known;
  } else if (const auto* disk = in_.disks.find(disk_key(row.tenant(), row.vm()))) {
    vm = std::make_shared<pb::Vm>(disk_as_vm(*disk));
  }
  if (!vm || vm->disks().empty() || node_for_vm(nodes_, in_.images, *vm, row) != 0) return;
  for (const auto& replica : vm->disks(0).copies())
    if (const auto* n = nodes_.find(node_id{replica.node()}); n != nullptr && is_excused(*n->info))
      return;
  const subject about{row.tenant(), row.vm()};
  add(alert_kinds::policy_skipped, "backup/" + row.key() + "/waits", about,
      {with_cause(what + (row.owed() ? " cannot begin" : " cannot be tested"),
                  make_reason(reason::DISK_UNREACHED)),
       "bring back a node that `disk show " + about.text() + "` lists",
       {"disk", "show", about.text()}});
}

void problem_search::check_skipped_switch(const pb::Cover& row) {
  const subject about{row.tenant(), row.vm()};
  const bool starts = in_.policies.find(policy_key_of(row))->action() == pb::Policy::START;
  const auto* command = starts ? "`vm start " : "`vm stop ";
  add(alert_kinds::policy_skipped, "skipped/" + row.key(), about,
      {"VM " + about.text() + " was " +
           describe::sentence_for(row.failure(), limits::level, names_),
       std::string{"run "} + command + about.text() + "`, which gives the details if it fails too",
       {"vm", starts ? "start" : "stop", about.text()}});
}

/// A tenant has one problem, which names its first few VMs and detached disks. A paused policy
/// counts for a day after its last backup of the VM.
void problem_search::check_unprotected() {
  std::vector<const pb::Policy*> policies;
  in_.policies.items().for_each([&](const auto& i) {
    if (i.message->action() == pb::Policy::BACKUP) policies.push_back(&*i.message);
  });
  pb::Policy of_all;
  of_all.set_action(pb::Policy::BACKUP);
  of_all.set_tenant(std::string{everywhere});
  of_all.set_unattached_disks(true);
  struct unprotected_vms {
    name_list names;
    std::string cure;  // for the first one
  };
  std::map<std::string, unprotected_vms> by_tenant;
  const auto check = [&](const vm_ptr& vm) {
    const auto selects = [&](const pb::Policy* policy) { return policy_selects(*policy, *vm); };
    const auto backs_up = [&](const pb::Policy* policy) {
      if (!policy->paused()) return selects(policy);
      const auto* row =
          in_.covers.items.find(std::string_view{cover_key(key_of_policy(*policy), vm->id())});
      return row != nullptr && now_ms_ - row->message->good_ms() < unprotected_after_ms;
    };
    if (!is_old_enough_for_backups(*vm, now_ms_) || !selects(&of_all) ||
        has_no_disk_data(*vm, nodes_.level) || needs_no_backup(vm->spec()) ||
        std::ranges::any_of(policies, backs_up))
      return;
    const subject about{vm->spec().tenant(), vm->spec().name()};
    auto& found = by_tenant[about.tenant];
    const bool is_disk = stands_for_disk(vm->id());
    if (found.names.empty())
      found.cure =
          is_disk ? "a disk needs no backups, run `disk set " + about.text() + " --backup off`"
                  : "a VM needs no backups, run `vm set " + about.text() + " --label backup=none`";
    found.names.add((is_disk ? "disk " : "") + about.text());
  };
  in_.vms.for_each(check);
  in_.disks.items().for_each([&](const auto& i) {
    if (!i.message->waits_for().empty()) return;
    auto disk = disk_as_vm(*i.message);
    disk.set_created_ms(i.message->since_ms());
    check(std::make_shared<pb::Vm>(std::move(disk)));
  });
  for (const auto& [tenant, found] : by_tenant)
    add(alert_kinds::backup_missing, "unprotected/" + tenant, {tenant},
        {"no policy backs up " + found.names.text(),
         "extend or resume a backup policy, or run `policy create NAME --all" +
             (tenant == default_tenant ? "" : " --tenant " + tenant) +
             " --to URL --secrets FILE`; if " + found.cure});
}

void problem_search::check_policy(const pb::Policy& policy) {
  const subject about{policy.tenant() == everywhere ? "" : policy.tenant(), policy.name()};
  const auto key = "policy/" + key_of_policy(policy);
  const auto name = about.text();
  if (policy.paused())
    add(alert_kinds::policy_paused, key + "/paused", about,
        "policy " + name + " is paused" +
            (policy.action() == pb::Policy::BACKUP ? ", and takes no backups" : ""),
        {advice_of({run_step({"policy", "set", name, "--resume"})})});
  if (policy.paused()) return;
  if (in_.known.has_leader && policy.next_ms() != 0 &&
      now_ms_ - policy.next_ms() > schedule_overdue_ms)
    add(alert_kinds::policy_skipped, key + "/overdue", about,
        {"the leader has not begun the run of policy " + name + " that was due at " +
             format_utc(policy.next_ms()),
         "check the leader's clock and its log"});
  if (lacks_secrets(in_.targets, policy))
    add(alert_kinds::policy_broken, key + "/secrets", about,
        {"policy " + name + " lacks the secrets of its target",
         "run `policy set " + name + " --secrets FILE`"});
  if (const auto what = unmatched_by(policy, covered_[key_of_policy(policy)]); !what.empty())
    add(alert_kinds::policy_broken, key + "/selection", about,
        {"policy " + name + " matches " + what,
         "correct its names, labels or tenant; see `policy show " + name + "`"});
  in_.policies.items().for_each([&](const auto& i) {
    const auto& other = *i.message;
    if (policy.name() >= other.name() || !are_opposed(policy, other)) return;
    bool share_a_vm = false;
    in_.vms.for_each([&](const vm_ptr& vm) {
      share_a_vm = share_a_vm || (policy_selects(policy, *vm) && policy_selects(other, *vm));
    });
    if (share_a_vm)
      add(alert_kinds::policy_broken, key + "/clash", about,
          {"policies " + name + " and " + other.name() +
               " start and stop the same VMs at the same time",
           "change a time with `policy set " + name + " --at TIME`"});
  });
  if (policy.zone_unknown())
    add(alert_kinds::policy_broken, key + "/zone", about,
        {"policy " + name + " runs by UTC, because the leader does not know the zone " +
             policy.zone(),
         "install tzdata on all hosts"});
}

}  // namespace blixard::state
