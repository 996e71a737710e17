// A node's clocks, in the seeds that have wall clocks (models/clock_model.hpp). Time passes so fast
// in those that a message would take hours. All hosts therefore have the same uptime, and send
// their clocks as the time at which that was 0.
#include <algorithm>

#include "runtime/state/rules/cluster/clock.hpp"
#include "tests/sim/driver/driver.hpp"
#include "tests/sim/models/clock_model.hpp"

namespace blixard::sim {

std::int64_t driver::uptime_ms() const { return clock_model::elapsed_ms(world_.now()); }

clock_report driver::host_clock() const {
  if (!common_.clock_checks) return {};
  return {clock_model::start_ms + uptime_ms() + where_.wall_error_ms, where_.has_ntp};
}

/// As node_state::publish_time().
std::int64_t driver::unix_ms() const {
  if (!common_.clock_checks) return 0;
  const auto& saved = state::clock_of(machine().contents());
  for (const auto& known : {member_->clock().running, granted_clock_})
    if (const auto at_boot_ms = known.time_at_boot_ms(saved)) return *at_boot_ms + uptime_ms();
  return std::max(host_clock().unix_ms, state::saved_time_ms(saved));
}

void driver::take_report(consensus::lease_request report) {
  if (common_.clock_checks) report.host.clock.unix_ms += uptime_ms();
  member_->submit(report);
}

}  // namespace blixard::sim
