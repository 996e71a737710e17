// Tracks for how long each node has been unavailable, so that the leader can replace the replicas
// on a node that stays down. A new leader counts from its election.
#pragma once

#include <cstdint>
#include <unordered_map>

#include "messages/ids.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::consensus {

class node_outages {
 public:
  explicit node_outages(std::int64_t timeout_ms)
      : timeout_ns_(static_cast<std::uint64_t>(timeout_ms) * 1'000'000) {}

  /// Call on every tick.
  void update(const state::inventory& in, std::uint64_t now_ns) {
    now_ns_ = now_ns;
    if (in.version == version_) return;
    version_ = in.version;
    in.nodes.for_each([&](const state::node_usage& n) {
      if (state::is_healthy(*n.info))
        since_ns_.erase(n.id);
      else
        since_ns_.try_emplace(n.id, now_ns);
    });
  }
  /// Returns true if the node has been unavailable for the timeout.
  [[nodiscard]] bool is_long_down(node_id node) const {
    const auto since = since_ns_.find(node);
    return since != since_ns_.end() && now_ns_ - since->second >= timeout_ns_;
  }

 private:
  const std::uint64_t timeout_ns_;
  std::uint64_t now_ns_ = 0;
  log_index version_;                                    // of the inventory last seen
  std::unordered_map<node_id, std::uint64_t> since_ns_;  // when each was first seen unhealthy
};

}  // namespace blixard::consensus
