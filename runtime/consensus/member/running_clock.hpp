// What a node knows of the cluster's time (runtime/state/rules/cluster/clock.hpp).
#pragma once

#include <cstdint>
#include <map>
#include <optional>

#include "messages/ids.hpp"
#include "messages/schema/clock.pb.h"

namespace blixard::consensus {

/// The clock that each leader takes over from the last one, through its lease grants. It advances
/// with the uptime of the host, so no change of a wall clock affects it.
struct running_clock {
  std::uint64_t epoch = 0;  // 0 if the node has not heard of one since it started
  std::int64_t at_boot_ms = 0;

  [[nodiscard]] static running_clock of(const pb::ClockStamp& stamp, std::int64_t uptime_ms) {
    return {stamp.epoch(), stamp.running_ms() - uptime_ms};
  }
  [[nodiscard]] pb::ClockStamp stamp(std::int64_t uptime_ms) const {
    pb::ClockStamp out;
    out.set_epoch(epoch);
    out.set_running_ms(at_boot_ms + uptime_ms);
    return out;
  }
  /// Returns the cluster's time when this host booted, unless the state is in another epoch.
  [[nodiscard]] std::optional<std::int64_t> time_at_boot_ms(const pb::Clock& state) const {
    if (epoch == 0 || epoch != state.saved().epoch()) return std::nullopt;
    return at_boot_ms + state.offset_ms();
  }
};

/// What a leader concludes from the hosts' wall clocks.
struct clock_view {
  struct verdict {
    pb::ClockSet::Basis basis = pb::ClockSet::ONE_CLOCK;
    std::int64_t offset_ms = 0;  // of the right time from the running clock
    std::int64_t slack_ms = 0;   // a smaller difference from that is not worth a step
  };

  running_clock running = {};
  std::optional<verdict> agreed = {};              // unset while it waits for reports
  std::map<node_id, std::int64_t> errors_ms = {};  // of the clocks that have been wrong for a while
};

}  // namespace blixard::consensus
