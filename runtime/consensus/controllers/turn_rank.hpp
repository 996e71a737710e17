// The order in which replicas get their turns for a rebuild (turn_controller.hpp). The lowest rank
// goes first.
#pragma once

#include <compare>
#include <cstdint>

namespace blixard::consensus {

/// The members are compared in this order, so each one matters only if all earlier ones are equal.
struct turn_rank {
  bool is_troubled = false;    // its copy fails or has stalled
  bool has_used_turn = false;  // without progress, so another stalled copy may try
  bool is_in_trash = false;
  std::int64_t usable_replicas = 0;
  /// A small disk, such as that of a new VM, does not wait for a large one. An idle disk that has
  /// its turn does not count as large, because its comparison would start over.
  bool is_large = false;
  bool is_waiting = false;            // it does not have its turn yet
  std::int64_t negated_priority = 0;  // of its VM
  bool is_idle = false;               // no guest uses the disk
  std::int64_t since_ms = 0;

  friend auto operator<=>(const turn_rank&, const turn_rank&) = default;
};

}  // namespace blixard::consensus
