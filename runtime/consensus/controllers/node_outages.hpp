// Tracks for how long each node has been unavailable, so that the leader can replace the replicas
// on a node that stays down. A new leader counts from its election.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <unordered_map>
#include <utility>
#include <vector>

#include "messages/domain/drains.hpp"
#include "messages/ids.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::consensus {

class node_outages {
 public:
  explicit node_outages(std::int64_t timeout_ms)
      : timeout_ns_(static_cast<std::uint64_t>(timeout_ms) * 1'000'000) {}

  /// Call on every tick.
  void update(std::shared_ptr<const state::inventory> in, std::int64_t unix_ms,
              std::uint64_t now_ns) {
    now_ns_ = now_ns;
    unix_ms_ = unix_ms;
    if (nodes_ && in->version == nodes_->version) return;
    nodes_ = std::move(in);
    planned_.clear();
    nodes_->nodes.for_each([&](const state::node_usage& n) {
      if (n.info->awaited_until_ms() != 0) planned_.push_back(n.info);
      if (state::is_healthy(*n.info))
        since_ns_.erase(n.id);
      else
        since_ns_.try_emplace(n.id, now_ns);
    });
  }
  /// Returns true if the node has been unavailable for the timeout, and is not expected back.
  [[nodiscard]] bool is_long_down(node_id node) const {
    const auto since = since_ns_.find(node);
    if (since == since_ns_.end() || now_ns_ - since->second < timeout_ns_) return false;
    const auto* n = nodes_->find(node);
    return n == nullptr || !is_expected_back(*n->info, unix_ms_);
  }
  /// Returns true if the VMs of a node are on other nodes only for its reboot.
  [[nodiscard]] bool is_any_planned() const {
    return std::ranges::any_of(planned_, [this](const auto& node) {
      return node->returning() || is_expected_back(*node, unix_ms_);
    });
  }

 private:
  const std::uint64_t timeout_ns_;
  std::uint64_t now_ns_ = 0;
  std::int64_t unix_ms_ = 0;
  std::shared_ptr<const state::inventory> nodes_;  // as last seen
  std::vector<std::shared_ptr<const pb::Node>>
      planned_;                                          // nodes whose last drain kept the replicas
  std::unordered_map<node_id, std::uint64_t> since_ns_;  // when each was first seen unhealthy
};

}  // namespace blixard::consensus
