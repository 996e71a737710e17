// Predicates on drains that keep a node's replicas (`node drain --keep-replicas`).
#pragma once

#include <cstdint>
#include <utility>

#include "messages/schema/cluster.pb.h"

namespace blixard {

inline constexpr std::uint32_t default_keep_replicas_seconds = 2 * 3600;
inline constexpr std::uint32_t keep_replicas_max_seconds = 7 * 86'400;
inline constexpr std::uint32_t default_step_timeout_seconds = 3600;
inline constexpr std::uint32_t step_timeout_max_seconds = 86'400;

/// Returns the node that the maintenance has reached, or 0 if it is complete.
[[nodiscard]] inline std::uint64_t current_node_of(const pb::Maintenance& m) noexcept {
  return std::cmp_less(m.done(), m.nodes_size()) ? m.nodes(static_cast<int>(m.done())) : 0;
}

/// Returns true if the node's replicas and snapshots have to move to other nodes.
[[nodiscard]] inline bool evicts_replicas(const pb::Node& node) noexcept {
  return node.draining() && !node.keeps_replicas();
}
[[nodiscard]] inline bool is_draining_only_vms(const pb::Node& node) noexcept {
  return node.draining() && node.keeps_replicas();
}

/// Returns true if the node is expected back soon, so that its replicas should not be replaced. The
/// upper bound holds even if a clock was far ahead.
[[nodiscard]] inline bool is_expected_back(const pb::Node& node, std::int64_t now_ms) noexcept {
  const auto left_ms = node.awaited_until_ms() - now_ms;
  return !node.removed() && left_ms > 0 &&
         left_ms / 1000 <= 2 * std::int64_t{keep_replicas_max_seconds};
}

/// Returns true if the VM has a guest or is about to get one. Any other VM does not mind a reboot
/// of its host.
[[nodiscard]] inline bool needs_its_host(const pb::Vm& vm) noexcept {
  const bool is_stopped = vm.phase() == pb::PHASE_STOPPED && vm.desired() == pb::DESIRED_STOPPED;
  return !is_stopped && vm.phase() != pb::PHASE_FAILED;
}

}  // namespace blixard
