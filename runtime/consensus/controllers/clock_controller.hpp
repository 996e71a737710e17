// Keeps the cluster's time in step with the hosts' clocks, and saves the running time of an idle
// cluster (runtime/state/rules/cluster/clock.hpp).
#pragma once

#include <cstdint>
#include <cstdlib>
#include <optional>

#include "messages/buffer.hpp"
#include "runtime/consensus/controllers/stamped.hpp"
#include "runtime/consensus/member/running_clock.hpp"
#include "runtime/state/rules/cluster/clock.hpp"

namespace blixard::consensus {

/// Returns what the leader's view of the clocks changes in the state, if anything.
[[nodiscard]] inline std::optional<pb::ClockSet> clock_change(const pb::Clock& state,
                                                              const clock_view& seen,
                                                              bool must_save = false) {
  if (!seen.agreed) return std::nullopt;
  const bool is_same_epoch = state.saved().epoch() == seen.running.epoch;
  const auto offset_ms = is_same_epoch ? state.offset_ms() : 0;
  const bool steps = std::abs(seen.agreed->offset_ms - offset_ms) > seen.agreed->slack_ms;
  const bool confirms = seen.agreed->basis != pb::ClockSet::ONE_CLOCK && !state.jumps().empty();
  if (is_same_epoch && !steps && !confirms && !must_save) return std::nullopt;
  pb::ClockSet out;
  out.set_epoch(seen.running.epoch);
  out.set_offset_ms(steps ? seen.agreed->offset_ms : offset_ms);
  out.set_basis(seen.agreed->basis);
  return out;
}

/// Returns true while the leader has yet to compare the clocks, or to correct the time.
[[nodiscard]] inline bool is_time_in_doubt(const pb::Clock& state, const clock_view& seen) {
  return seen.running.epoch != 0 && (!seen.agreed || clock_change(state, seen));
}

/// Returns the encoded command to propose, if any. Call only on the leader.
[[nodiscard]] inline slice clock_update(const pb::Clock& state, const clock_view& seen,
                                        std::int64_t unix_ms) {
  const bool must_save = unix_ms - state::saved_time_ms(state) >= state::clock_save_every_ms;
  const auto change = clock_change(state, seen, must_save);
  if (!change) return {};
  pb::Command c;
  *c.mutable_clock_set() = *change;
  return stamped(std::move(c), unix_ms);
}

}  // namespace blixard::consensus
