// The leader's controller for disk replicas. It finds VMs with too few replicas, too many, or one
// that has been unavailable for too long. It also runs the drain controller (drain_controller.hpp).
//
// The controller scans all VMs round-robin, in batches. The state machine validates each proposal
// when it applies it (runtime/state/placement/replica_placement.hpp). The controller repeats a
// proposal until it takes effect.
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
  static constexpr std::size_t per_tick = 64;  // VMs checked per tick

  /// `timeout_ms` is how long a replica may be unavailable before it is replaced on another node.
  explicit replica_controller(std::int64_t timeout_ms) : timeout_ms_(timeout_ms) {}

  /// Returns the encoded commands to propose. Call only on the leader.
  [[nodiscard]] std::vector<slice> due(const state::machine& m, std::int64_t unix_ms,
                                       std::uint64_t now_ns);

 private:
  const std::int64_t timeout_ms_;
  vm_id scan_position_;                                // the next tick continues after this VM
  std::unordered_map<vm_id, std::uint64_t> proposed_;  // monotonic time of the last proposal
  drain_controller drains_;
};

}  // namespace blixard::consensus
