// Makes the leader propose the deletion of a VM whose TTL (`--ttl`) has expired. The state moves
// the deadlines when the time jumps (runtime/state/rules/cluster/clock.hpp), and checks each
// proposal.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"

namespace blixard::pb {
class Vm;
}
namespace blixard::state {
class machine;
}

namespace blixard::consensus {

class expiry_controller {
 public:
  static constexpr std::size_t scan_batch_size = 4096;    // VMs scanned per tick
  static constexpr std::size_t proposals_per_tick = 256;  // maximum deletions proposed per tick

  void changed(vm_id vm) { changed_.insert(vm); }
  /// Call when a snapshot has replaced the state.
  void state_replaced() { *this = {}; }
  /// Follows the deadlines in the state. Every member calls this on each tick.
  void update(const state::machine& m);
  /// Returns the encoded commands to propose. Call after update(), and only on the leader.
  [[nodiscard]] std::vector<slice> due(const state::machine& m, std::int64_t unix_ms) const;

 private:
  void update(vm_id id, const pb::Vm* vm);

  std::map<vm_id, std::int64_t> ends_ms_;
  std::set<std::pair<std::int64_t, vm_id>> by_end_;
  std::set<vm_id> changed_;                      // VMs changed since the last tick
  std::optional<vm_id> scan_position_{vm_id{}};  // scan position; empty when the scan is done
};

}  // namespace blixard::consensus
