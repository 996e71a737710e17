#include "runtime/consensus/controllers/policy_controller.hpp"

#include <algorithm>
#include <optional>
#include <utility>

#include "messages/host_report.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/base/text/calendar.hpp"
#include "runtime/consensus/controllers/stamped.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/data/policy_view.hpp"

namespace blixard::consensus {
namespace {

constexpr std::uint32_t skipped_max = 1000;  // limit for counting skipped dates

calendar::schedule schedule_of(const pb::Policy& policy) {
  return {policy.minute(), policy.weekdays(), policy.zone(), policy.every_minutes()};
}

/// Another leader or newer tzdata may have mapped a date to a different instant, so a daily
/// schedule compares dates.
bool is_later(const pb::Policy& policy, calendar::occurrence a, calendar::occurrence b) {
  return policy.every_minutes() == 0 ? a.date > b.date : a.at_ms > b.at_ms;
}

/// Returns true if the policy's next time was computed while the clock was ahead, so that it skips
/// a date that has not been due yet.
bool skips_a_date(const pb::Policy& policy, std::int64_t unix_ms) {
  if (unix_ms >= policy.turn_ms()) return false;
  const auto next = calendar::next_after(schedule_of(policy), unix_ms);
  return next.at_ms < policy.next_ms() && is_later(policy, next, {policy.date(), policy.due_ms()});
}

/// If the time was set back to at most this long before the last run, that run is not repeated.
std::int64_t longest_pause_ms(const pb::Policy& policy) {
  const std::int64_t period_minutes = policy.every_minutes() != 0 ? policy.every_minutes() : 1440;
  return std::max(period_minutes * 60'000 / 24, clock_report::tolerance_ms);
}

/// Returns the update that the current time requires for a policy, or nothing if the state is up to
/// date.
std::optional<pb::PolicyDue> schedule_update(const pb::Policy& policy, std::int64_t unix_ms) {
  const bool rewinds = policy.due_ms() - unix_ms > longest_pause_ms(policy) &&
                       !injected(bug::schedule_never_rewinds);
  const bool is_due = policy.next_ms() != 0 && policy.next_ms() <= unix_ms;
  if (policy.paused() ||
      (policy.next_ms() != 0 && !is_due && !rewinds && !skips_a_date(policy, unix_ms)))
    return std::nullopt;
  const auto when = schedule_of(policy);
  pb::PolicyDue due;
  due.set_name(key_of_policy(policy));
  due.set_turn(policy.turn());
  due.set_next_ms(calendar::next_after(when, unix_ms).at_ms);
  due.set_zone_unknown(!calendar::is_known_zone(policy.zone()));
  due.set_rewinds(rewinds);
  const auto last = calendar::last_at_or_before(when, unix_ms);
  if (!is_due || rewinds || !is_later(policy, last, {policy.date(), policy.due_ms()}) ||
      last.at_ms < policy.turn_ms())
    return due;
  due.set_date(last.date);
  due.set_due_ms(last.at_ms);
  for (auto one = calendar::next_after(when, policy.next_ms() - 1);
       is_later(policy, last, one) && due.skipped() < skipped_max;
       one = calendar::next_after(when, one.at_ms))
    due.set_skipped(due.skipped() + 1);
  return due;
}

/// Proposes sweep steps and schedule updates. Missed starts and stops run one after another, oldest
/// first, so that the latest one wins. Times that daylight saving skips are all due at the same
/// instant, and keep the order of their local times.
void advance_schedules(const state::machine::tables& t, std::int64_t unix_ms,
                       std::vector<pb::Command>& out) {
  std::optional<pb::PolicyDue> first_switch;
  std::pair<std::int64_t, std::int64_t> first_order;
  bool is_switching = false;
  std::get<state::policy_table>(t.all).items().for_each([&](const state::policy_table::item& i) {
    const pb::Policy& policy = *i.message;
    if (policy.has_sweep()) {
      auto& sweep = *out.emplace_back().mutable_policy_sweep();
      sweep.set_name(key_of_policy(policy));
      sweep.set_after(policy.sweep().after());
      is_switching = is_switching || state::is_power_policy(policy);
    }
    auto due = schedule_update(policy, unix_ms);
    if (!due) return;
    if (!state::is_power_policy(policy) || due->date() == 0) {
      *out.emplace_back().mutable_policy_due() = std::move(*due);
      return;
    }
    const std::int64_t postponed = calendar::minutes_postponed(schedule_of(policy), due->due_ms());
    const std::pair<std::int64_t, std::int64_t> order{due->due_ms(), -postponed};
    if (first_switch && first_order <= order) return;
    first_switch = std::move(due);
    first_order = order;
  });
  if (first_switch && !is_switching) *out.emplace_back().mutable_policy_due() = *first_switch;
}

}  // namespace

void policy_controller::assign_runs(const state::machine& m, std::int64_t unix_ms,
                                    std::vector<pb::Command>& out) {
  const auto& t = m.policies().tables();
  const auto& queue = std::get<state::coverage_table>(t.all).queue();
  if (queue.empty()) return;
  // If the set of runs changed, restart the scan: there may now be capacity for the first VM in the
  // queue.
  const auto runs = std::get<state::run_table>(t.all).sum();
  if (std::exchange(runs_, runs) != runs) scan_position_ = {};
  state::run_load load{t};
  auto it = queue.upper_bound(scan_position_);
  for (std::size_t scanned = 0; it != queue.end() && scanned < scan_batch_size; ++it, ++scanned) {
    scan_position_ = *it;
    const auto& row = *std::get<state::coverage_table>(t.all).find(it->second);
    const auto next = state::next_run_of(t, row, load, unix_ms);
    // The queue order is not final until the policy's sweep has finished.
    if (next.node == 0 || next.policy->has_sweep()) continue;
    load.add(next.node, row.vm_id(), next.policy->url());
    auto& begin = *out.emplace_back().mutable_run_begin();
    begin.set_cover(row.key());
    begin.set_node(next.node);
    begin.set_today(calendar::date_at(next.policy->zone(), unix_ms));
  }
  if (it == queue.end()) scan_position_ = {};
}

std::vector<slice> policy_controller::due(const state::machine& m, std::int64_t unix_ms,
                                          std::uint64_t now_ns) {
  if (now_ns < next_ns_) return {};
  next_ns_ = now_ns + scan_interval_ns;
  std::vector<pb::Command> commands;
  advance_schedules(m.policies().tables(), unix_ms, commands);
  assign_runs(m, unix_ms, commands);
  return stamped(std::move(commands), unix_ms);
}

}  // namespace blixard::consensus
