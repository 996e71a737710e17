// The leader's controller for `cluster maintain` (runtime/state/rules/cluster/maintenance.hpp). It
// evaluates the current step twice a second, and proposes the result if that is news. It times a
// step on its monotonic clock, so a new leader starts counting again.
#pragma once

#include <cstdint>

#include "messages/buffer.hpp"
#include "runtime/state/core/condition.hpp"

namespace blixard::state {
class machine;
}

namespace blixard::consensus {

class maintenance_controller {
 public:
  static constexpr std::uint64_t check_interval_ns = 500'000'000;

  /// Returns the encoded command to propose, or an empty slice. Call only on the leader.
  [[nodiscard]] slice due(const state::machine& m, const state::node_observer& observer,
                          std::int64_t unix_ms, std::uint64_t now_ns);

 private:
  std::uint64_t next_ns_ = 0;
  std::uint64_t step_index_ = 0;
  std::uint64_t step_began_ns_ = 0;
};

}  // namespace blixard::consensus
