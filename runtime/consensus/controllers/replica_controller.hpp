// Copies of disks, on the leader: which VMs have too few of them, too many, or one that stays away.
// Moves of drains are asked for with them (drain_controller.hpp).
//
// All VMs are looked at in turns, so many at a time. What is asked for is decided when it is
// applied (runtime/state/placement/replica_placement.hpp), and asked for again while it is not.
#pragma once

#include <cstdint>
#include <unordered_map>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"
#include "runtime/consensus/controllers/drain_controller.hpp"

namespace blixard::consensus {

class replica_controller {
 public:
  static constexpr std::size_t per_tick = 64;  // VMs that are looked at

  /// `timeout_ms`: for so long a copy may be out before another node gets one.
  explicit replica_controller(std::int64_t timeout_ms) : timeout_ms_(timeout_ms) {}

  /// Encoded commands. To be called while this node leads.
  [[nodiscard]] std::vector<slice> due(const state::machine& m, std::int64_t unix_ms,
                                       std::uint64_t now_ns);

 private:
  const std::int64_t timeout_ms_;
  vm_id last_;                                      // where the next tick goes on
  std::unordered_map<vm_id, std::uint64_t> asked_;  // when, by the monotonic clock
  drain_controller drains_;
};

}  // namespace blixard::consensus
