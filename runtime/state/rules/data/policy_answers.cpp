// Queries about policies. No answer contains a secret. See policies.hpp.
#include <algorithm>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/error_details.hpp"
#include "messages/domain/labels.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/retention.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/data/policy_view.hpp"
#include "runtime/state/rules/standby/standby.hpp"

namespace blixard::state {
namespace {

constexpr int listed_problems_max = 5;    // problem rows listed per policy
constexpr std::uint32_t page_max = 1000;  // coverage rows

/// Fills in which of the policy's names select no VM, and whether it selects any. Returns the
/// selected VMs. Does nothing if that would require a search through more than selection_scan_max
/// VMs.
std::vector<vm_ptr> check_selection(const fleet& all, pb::Policy& policy) {
  std::set<std::string> unmatched(policy.vms().begin(), policy.vms().end());
  std::vector<vm_ptr> selected;
  const auto visit = [&](const vm_ptr& vm) {
    if (!vm || !policy_selects(policy, *vm)) return;
    selected.push_back(vm);
    unmatched.erase(vm->spec().name());
  };
  if (!policy.vms().empty() && policy.tenant() != everywhere) {
    for (const auto& name : policy.vms()) visit(all.vm(policy.tenant(), name));
  } else {
    if (all.vms().size() > selection_scan_max) return {};
    all.vms().for_each([&](const vm_item& i) { visit(i.vm); });
  }
  policy.set_selects_none(selected.empty() && !policy.unattached_disks());
  for (const auto& name : unmatched) policy.add_unmatched_vms(name);
  return selected;
}

/// Adds the computed fields, which exist only in answers, to coverage rows and policies.
class policy_presenter {
 public:
  policy_presenter(const machine::tables& t, const permissions& caller)
      : t_(t),
        caller_(caller),
        covers_(std::get<coverage_table>(t.all)),
        load_(t),
        names_(names_of(t.vms_and_nodes.inventory())) {
    std::get<run_table>(t.all).items().for_each([this](const run_table::item& i) {
      runs_.emplace(cover_key(policy_key_of(*i.message), i.message->vm_id()), i.message.get());
    });
  }

  [[nodiscard]] pb::Cover shown(const pb::Policy& policy, const pb::Cover& row) const {
    pb::Cover out = row;
    out.set_standing(status_of(row));
    out.set_action(policy.action());
    if (row.has_followed()) {
      out.mutable_followed()->clear_manifest();
      out.mutable_followed()->set_node(node_of_copies(t_, row));
    }
    const bool sees_policy = caller_.sees(policy.tenant());
    if (sees_policy) out.set_url(policy.url());
    if (const auto run = runs_.find(row.key()); run != runs_.end()) {
      *out.mutable_running() = *run->second;
      if (!sees_policy) out.mutable_running()->clear_url();
    } else if (const auto why = next_run_of(t_, row, load_, row.retry_ms()).waits;
               why != reason::NOTHING && why != reason::RUN_IN_LINE) {
      *out.mutable_waits() = make_reason(why, {}, {policy.name()});
    }
    out.set_warning(warning_of(policy, row));
    if (const auto vm = subject_of(t_.vms_and_nodes, row);
        vm && !is_power_policy(policy) && has_no_disk_data(*vm, t_.level()))
      out.set_warning(stands_for_disk(vm->id()) ? "skipped until a VM has used the disk"
                                                : "skipped until the VM has used its disk");
    if (out.has_test()) out.mutable_test()->set_reason(reason_text(row.test().why()));
    if (out.has_untried()) out.mutable_untried()->set_reason(reason_text(row.untried().why()));
    const auto add_trouble = [&out](const std::string& text) {
      out.mutable_trouble()->append(out.trouble().empty() ? "" : "; ").append(text);
    };
    if (out.has_waits() || out.has_failure())
      add_trouble(reason_text(out.has_waits() ? out.waits() : out.failure()));
    if (row.test().verdict() == pb::BackupTest::FAILED)
      add_trouble("the backup failed its restore test: " + out.test().reason());
    if (row.has_untried()) add_trouble("the backup could not be tested: " + out.untried().reason());
    return out;
  }

  [[nodiscard]] pb::Policy shown(const pb::Policy& policy) const {
    pb::Policy out = with_warnings(t_, policy);
    *out.mutable_counts() = covers_.of(key_of_policy(policy)).counts;
    out.set_lacks_secrets(lacks_secrets(std::get<target_table>(t_.all), policy));
    if (const auto* row = covers_.find(cover_key(key_of_policy(policy), 0)))
      *out.mutable_state() = shown(policy, *row);
    return out;
  }

 private:
  [[nodiscard]] std::string reason_text(const reason& why) const {
    return describe::sentence_for(why, limits::level, names_);
  }

  const machine::tables& t_;
  const permissions& caller_;
  const coverage_table& covers_;
  const run_load load_;
  const describe::namer names_;
  std::map<std::string, const pb::Run*> runs_;  // by the key of their coverage row
};

}  // namespace

bool are_opposed(const pb::Policy& a, const pb::Policy& b) {
  const bool share_a_day =
      a.weekdays() == 0 || b.weekdays() == 0 || (a.weekdays() & b.weekdays()) != 0;
  return is_power_policy(a) && is_power_policy(b) && a.action() != b.action() && !a.paused() &&
         !b.paused() && a.tenant() == b.tenant() && a.minute() == b.minute() &&
         a.zone() == b.zone() && share_a_day;
}

pb::Policy with_warnings(const machine::tables& t, pb::Policy policy) {
  if (is_following(policy)) return policy;
  if (t.level() >= safe_backups_level && policy.has_keep())
    *policy.mutable_keep() = keep_rules_of(policy);
  const auto selected = check_selection(t.vms_and_nodes, policy);
  std::get<policy_table>(t.all).items().for_each([&](const policy_table::item& i) {
    const auto is_shared = [&](const vm_ptr& vm) { return policy_selects(*i.message, *vm); };
    if (!policy.clashes_with().empty() || !are_opposed(policy, *i.message)) return;
    if (std::ranges::any_of(selected, is_shared)) policy.set_clashes_with(i.message->name());
  });
  return policy;
}

std::uint64_t count_vms_without_backups(const machine::tables& t, const std::string& tenant,
                                        const permissions& caller) {
  std::vector<const pb::Policy*> policies;
  std::get<policy_table>(t.all).items().for_each([&](const policy_table::item& i) {
    if (i.message->action() == pb::Policy::BACKUP) policies.push_back(&*i.message);
  });
  pb::Policy of_all_vms;
  of_all_vms.set_tenant(tenant.empty() ? std::string{everywhere} : tenant);
  std::uint64_t count = 0;
  t.vms_and_nodes.vms().for_each([&](const vm_item& i) {
    const auto selects = [&i](const pb::Policy* policy) { return policy_selects(*policy, *i.vm); };
    if (selects(&of_all_vms) && caller.sees(i.vm->spec().tenant()) &&
        !needs_no_backup(i.vm->spec()) && std::ranges::none_of(policies, selects))
      ++count;
  });
  return count;
}

void list_policies(const machine::tables& t, const pb::PolicyList& query, const permissions& caller,
                   pb::Answer& out) {
  const policy_presenter presenter{t, caller};
  const auto& covers = std::get<coverage_table>(t.all);
  auto& list = *out.mutable_policies();
  std::set<std::string_view> used;
  std::get<policy_table>(t.all).items().for_each([&](const policy_table::item& i) {
    const pb::Policy& policy = *i.message;
    used.insert(policy.url());
    if (!caller.sees(policy.tenant())) return;
    if (!query.tenant().empty() && policy.tenant() != query.tenant()) return;
    auto& one = *list.add_items() = presenter.shown(policy);
    for (const auto& key : covers.of(key_of_policy(policy)).problem_rows) {
      if (one.covers_size() == listed_problems_max) break;
      *one.add_covers() = presenter.shown(policy, *covers.find(key));
    }
  });
  if (!query.omits_count())
    list.set_vms_without_backups(count_vms_without_backups(t, query.tenant(), caller));
  if (caller.in(everywhere) < pb::ROLE_ADMIN) return;
  std::get<target_table>(t.all).items().for_each([&](const target_table::item& i) {
    if (!used.contains(i.message->url()) && !is_own_secrets_key(i.message->url()))
      list.add_idle_targets(i.message->url());
  });
}

void show_policy(const machine::tables& t, const pb::PolicyList& query, const permissions& caller,
                 pb::Answer& out) {
  const auto found = find_policy(t, query.name(), query.tenant(), caller);
  if (!found) return set_error(out, found.error());
  const auto* policy = *found;
  const policy_presenter presenter{t, caller};
  auto& list = *out.mutable_policies();
  auto& one = *list.add_items() = presenter.shown(*policy);
  list.set_time_ms(query.time_ms());
  const auto page_size = query.limit() == 0 ? page_max : std::min(query.limit(), page_max);
  const auto from = std::max(cover_key(key_of_policy(*policy), 0), query.after()) + '\0';
  std::get<coverage_table>(t.all).items().for_each_from(
      std::string_view{from}, [&](const coverage_table::rows::item& i) {
        if (policy_key_of(*i.message) != key_of_policy(*policy)) return false;
        list.set_truncated(static_cast<std::uint32_t>(one.covers_size()) == page_size);
        if (list.truncated())
          list.set_next(one.covers().rbegin()->key());
        else
          *one.add_covers() = presenter.shown(*policy, *i.message);
        return !list.truncated();
      });
}

void show_coverage(const machine::tables& t, const permissions& caller, pb::Vm& vm) {
  const auto& policies = std::get<policy_table>(t.all).items();
  if (policies.empty()) return;
  const policy_presenter presenter{t, caller};
  policies.for_each([&](const policy_table::item& i) {
    const pb::Policy& policy = *i.message;
    if (const auto* row =
            std::get<coverage_table>(t.all).find(cover_key(key_of_policy(policy), vm.id()))) {
      *vm.add_policies() = presenter.shown(policy, *row);
    } else if (is_power_policy(policy) && policy_selects(policy, vm)) {
      auto& only_name = *vm.add_policies();
      only_name.set_policy(policy.name());
      only_name.set_action(policy.action());
    }
  });
}

backup_counts count_backups(const machine::tables& t) {
  backup_counts out;
  const auto& covers = std::get<coverage_table>(t.all);
  std::get<policy_table>(t.all).items().for_each([&](const policy_table::item& i) {
    const pb::Policy& policy = *i.message;
    const auto& n = covers.of(key_of_policy(policy)).counts;
    if (policy.action() != pb::Policy::BACKUP) {
      out.policies_with_problems += n.late() != 0 ? 1 : 0;
      return;
    }
    const auto* state = covers.find(cover_key(key_of_policy(policy), 0));
    if ((state != nullptr && status_of(*state) == pb::Cover::LATE) ||
        std::get<target_table>(t.all).find(policy.url()) == nullptr)
      ++out.policies_with_problems;
    out.vms.set_never(out.vms.never() + n.never());
    out.vms.set_good(out.vms.good() + n.good());
    out.vms.set_local(out.vms.local() + n.local());
    out.vms.set_failing(out.vms.failing() + n.failing());
    out.vms.set_late(out.vms.late() + n.late());
    out.vms.set_failed_tests(out.vms.failed_tests() + n.failed_tests());
  });
  return out;
}

}  // namespace blixard::state
