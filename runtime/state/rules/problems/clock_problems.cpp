// Finds the wrong clocks, and the deletions that wait for the time to be confirmed (clock.hpp).
#include <algorithm>
#include <cstdint>
#include <cstdlib>
#include <string>

#include "messages/host_report.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/state/rules/cluster/clock.hpp"
#include "runtime/state/rules/cluster/problem_search.hpp"

namespace blixard::state {
namespace {

/// The readings vary by a few milliseconds, which must not change the problem's text.
std::string rounded(std::int64_t ms) {
  constexpr std::uint64_t minute_ms = 60'000;
  return format_duration_ms((static_cast<std::uint64_t>(std::abs(ms)) + minute_ms / 2) / minute_ms *
                            minute_ms);
}

}  // namespace

void problem_search::check_clock(const pb::Node& node, std::int64_t error_ms) {
  if (error_ms == 0) return;
  add(alert_kinds::clock_wrong, "node/" + std::to_string(node.id()) + "/clock", {.node = node.id()},
      {"the clock of node " + names_(node.id()) + " is " + rounded(error_ms) +
           (error_ms < 0 ? " behind" : " ahead of") + " the cluster's time",
       "synchronise the hosts' clocks, for example with `timedatectl set-ntp true`"});
}

void problem_search::check_held_deletions() {
  const auto& clock = clock_of(in_.settings);
  if (held_ms(clock) <= clock_report::tolerance_ms) return;
  const held_deletions held{clock, in_.vms, in_.trash, in_.images, now_ms_};
  name_list names;
  for (const auto& name : held.names) names.add(name);
  in_.policies.items().for_each([&](const policy_table::item& i) {
    // A standby's copies expire by the dates of their backups.
    if (held_days(clock) != 0 && i.message->has_keep() && i.message->action() != pb::Policy::FOLLOW)
      names.add("the old copies of policy " + i.message->name());
  });
  if (names.empty()) return;
  add(alert_kinds::deletions_held, "deletions-held", {},
      "only one clock says that " + rounded(held_ms(clock)) +
          " have passed, so these are kept beyond their time: " + names.text(),
      {lossy_advice_of({run_step({"cluster", "confirm-clock"})}, "if the time is right")})
      .mutable_fix()
      ->insert(0, "synchronise the clock with NTP; or, ");
}

}  // namespace blixard::state
