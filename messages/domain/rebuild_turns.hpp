// Turns bound the full copies in which a node takes part at once, and divide its bandwidth limit.
// The source of a replica asks for one, and runtime/consensus/controllers/turn_controller.hpp
// grants it. No replica's correctness depends on them.
#pragma once

#include <cstdint>

#include "messages/byte_limits.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

/// A short catch-up does not count as a full copy, and never waits for one.
[[nodiscard]] inline bool is_full_copy(const pb::RebuildTurn& turn) noexcept {
  return turn.bytes() > (turn.is_catch_up() ? 1024 * limits::MiB : 0);
}

[[nodiscard]] inline bool waits_for_turn(const pb::Disk::Copy& c) noexcept {
  return c.has_turn() && !c.turn().is_granted();
}

/// The part of ClusterSettings.node_bandwidth that a node's rebuilds leave to its image copies.
[[nodiscard]] constexpr std::uint64_t image_share_of(std::uint64_t bandwidth) noexcept {
  return bandwidth / 8;
}

}  // namespace blixard
