// Finds the problems of standby sites (problems.hpp). A policy has one problem of each kind, which
// names its VMs, because they usually share the cause. It has no tenant: theirs are another
// cluster's.
#include <map>
#include <string>

#include "messages/domain/standby.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/state/rules/cluster/problem_search.hpp"
#include "runtime/state/rules/standby/host_access.hpp"

namespace blixard::state {
namespace {

/// A single failure is normal, for example if a backup is pruned during its refresh.
constexpr std::uint32_t standby_failures_min = 2;

struct affected_rows {
  name_list names;
  const pb::Cover* example = nullptr;
};
struct standby_findings {
  affected_rows late, misfit, failing, unbootable, untested;
  const pb::Cover* list_row = nullptr;
};

}  // namespace

void problem_search::check_standby() {
  std::map<std::string, standby_findings> by_policy;
  in_.covers.items.for_each([&](const auto& i) {
    const pb::Cover& row = *i.message;
    const auto* policy = row.has_followed() ? in_.policies.find(row.policy()) : nullptr;
    if (policy == nullptr || policy->paused()) return;
    auto& found = by_policy[row.policy()];
    if (row.vm_id() == 0) return (void)(found.list_row = &row);
    const auto note = [&](bool applies, affected_rows& to) {
      if (!applies || row.followed().is_outdated()) return;
      to.names.add(subject{row.tenant(), row.vm()}.text());
      to.example = &row;
    };
    note(row.late_ms() != 0, found.late);
    note(!row.followed().misfit().empty(), found.misfit);
    note(row.followed().failures() >= standby_failures_min, found.failing);
    note(row.test().verdict() == pb::BackupTest::FAILED, found.unbootable);
    note(row.has_untried() && policy->tests(), found.untested);
  });
  for (const auto& [name, found] : by_policy) {
    const auto report = [&, &policy = name](const alert_kind& kind, const char* key,
                                            const std::string& text, const std::string& fix) {
      add(kind, "standby/" + policy + key, {.name = policy},
          {"policy " + policy + text,
           fix + "; see `policy show " + policy + "`",
           {"policy", "show", policy}});
    };
    const auto& [late, misfit, failing, unbootable, untested, list_row] = found;
    if (late.example != nullptr)
      report(alert_kinds::standby_late, "/late", " has no recent copy of " + late.names.text(),
             "check the target, and the backups of the followed cluster");
    if (misfit.example != nullptr)
      report(alert_kinds::standby_misfit, "/fit",
             " could not fail over " + misfit.names.text() + ": " +
                 misfit.example->followed().misfit(),
             "add capacity, or map pools and networks");
    if (list_row != nullptr && list_row->followed().failures() >= standby_failures_min)
      report(alert_kinds::policy_broken, "/failed",
             with_cause(" cannot list its VMs", list_row->failure()), "remove the cause");
    else if (failing.example != nullptr)
      report(alert_kinds::policy_broken, "/failed",
             with_cause(" cannot refresh " + failing.names.text(), failing.example->failure()),
             "remove the cause");
    if (list_row != nullptr && !list_row->warning().empty())
      report(alert_kinds::policy_broken, "/warning", " has a warning: " + list_row->warning(),
             "remove the cause");
    if (unbootable.example != nullptr)
      report(alert_kinds::backup_test_failed, "/test",
             with_cause(" could not boot the copy of " + unbootable.names.text(),
                        unbootable.example->test().why()),
             "check the VM, then repeat the test");
    if (untested.example != nullptr)
      report(alert_kinds::policy_skipped, "/untested",
             with_cause(" could not test the copy of " + untested.names.text(),
                        untested.example->untried().why()),
             "remove the cause, then run `policy run " + name + " --test`");
  }
}

void problem_search::check_acceptance(const pb::Vm& vm, const subject& about) {
  if (vm.unaccepted().empty()) return;
  add(alert_kinds::restore_unfinished, "restore/accept/" + std::to_string(vm.id()), about,
      {"VM " + about.text() + " stays stopped until an admin accepts its " + unaccepted_text(vm),
       "check `vm show " + about.text() + "`, then run `vm start " + about.text() +
           " --accept-host-access`",
       {"vm", "show", about.text()}});
}

void problem_search::check_rival(const pb::Cover& row) {
  if (row.rival().cluster() == 0) return;
  const auto* known = in_.vms.find(vm_name{row.tenant(), row.vm()});
  if (known == nullptr) return;
  const pb::Vm& vm = **known;
  if (vm.desired() == pb::DESIRED_STOPPED || row.rival().taken_ms() <= vm.restored_ms()) return;
  const subject about{row.tenant(), row.vm(), vm.node()};
  add(alert_kinds::split_brain, "standby/rival/" + std::to_string(vm.id()), about,
      {"VM " + about.text() + " runs here, but cluster " + hex_digits(row.rival().cluster()) +
           " has taken it over, and backed it up at " + format_utc(row.rival().taken_ms()),
       "stop the one with the stale data, such as with `vm stop " + about.text() +
           "`, and then fail back",
       {"vm", "stop", about.text()}});
}

}  // namespace blixard::state
