// Seeds with the `wrong_clock` fault. Any number of wall clocks are wrong, also while their hosts
// are off, but no two of them agree, and NTP vouches only for right ones. Nothing may then be
// deleted early (models/clock_model.hpp, driver/driver_jobs.cpp). In half of these seeds, the
// errors outlast all other faults.
#include <array>
#include <cstdlib>

#include "runtime/state/rules/data/policies.hpp"
#include "tests/sim/models/clock_model.hpp"
#include "tests/sim/world.hpp"

namespace blixard::sim {

void world::step_wall_clock() {
  // Below level 6, a wrong clock stamps the commands that its node receives.
  if (!settings_.clock_checks || probability(fault::update) != 0) return;
  auto* m = members_.find(node_id{1 + dice_.below(next_id_ - 1)});
  if (m == nullptr) return;
  constexpr std::array<std::int64_t, 4> minutes{10, 1'200, 2'880, 5'256'000};
  const auto own_minutes = 3 * static_cast<std::int64_t>(m->where.id.value());
  const auto error_ms = (minutes[dice_.below(minutes.size())] + own_minutes) * 60'000;
  m->where.wall_error_ms = dice_.one_in(3) ? 0 : dice_.one_in(2) ? error_ms : -error_ms;
  m->where.has_ntp = m->where.wall_error_ms == 0 && dice_.one_in(3);
  trace("wall_clock", m->where.id, static_cast<std::uint64_t>(m->where.wall_error_ms), 0);
}

void world::expect_settled_time() {
  if (!settings_.clock_checks || probability(fault::wrong_clock) == 0) return;
  const bool heals = dice_.one_in(2);
  for (auto& [id, m] : members_)
    if (heals) m.where.wall_error_ms = 0;
  const auto run_for = [this](std::uint64_t ns) {
    for (const auto until = now_ + ns; now_ < until;) step();
  };
  constexpr std::uint64_t day_ns = 2000 * ms;
  run_for(day_ns);
  const auto before = settings_.clock_checks->corrections;
  run_for(day_ns);
  if (settings_.clock_checks->corrections > before + 2)
    throw failure("no endless work", "the clocks stay as they are, but corrections go on");
  if (leader() == nullptr) return;
  const auto now_ms = leader()->moment().unix_ms;
  const auto true_ms = clock_model::start_ms + clock_model::elapsed_ms(now_);
  if (heals && std::abs(now_ms - true_ms) > clock_report::tolerance_ms)
    throw failure("schedules resume", "all clocks are right, but the cluster's time is not");
  constexpr std::int64_t period_ms = 25 * 3'600'000;
  std::get<state::policy_table>(leader()->machine().contents().all)
      .items()
      .for_each([&](const state::policy_table::item& i) {
        if (i.message->next_ms() > now_ms + period_ms)
          throw failure("schedules resume", i.message->name() + " waits for more than a day");
      });
}

}  // namespace blixard::sim
