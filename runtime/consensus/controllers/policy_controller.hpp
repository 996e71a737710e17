// The leader's controller for policies (runtime/state/rules/data/policies.hpp). It reports when a
// scheduled date is due, advances each policy's pass over the VMs (its sweep), and assigns backup
// runs to nodes. VMs whose last successful backup is oldest go first.
//
// Its only state is its scan position. The state machine validates each proposal when it applies
// it. The controller repeats a proposal until it takes effect.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "messages/buffer.hpp"
#include "runtime/state/core/hash.hpp"

namespace blixard::pb {
class Command;
}
namespace blixard::state {
class machine;
}

namespace blixard::consensus {

class policy_controller {
 public:
  static constexpr std::size_t scan_batch_size = 256;  // queued VMs checked per scan step
  static constexpr std::uint64_t scan_interval_ns = 200'000'000;

  /// Returns the encoded commands to propose. Call only on the leader.
  [[nodiscard]] std::vector<slice> due(const state::machine& m, std::int64_t unix_ms,
                                       std::uint64_t now_ns);

 private:
  void assign_runs(const state::machine& m, std::int64_t unix_ms, std::vector<pb::Command>& out);

  std::uint64_t next_ns_ = 0;
  std::pair<std::int64_t, std::string> scan_position_;  // queue position where the scan continues
  state::hash128 runs_;                                 // hash of the active runs at the last scan
};

}  // namespace blixard::consensus
