// Decides whose replicas survive a rescue (rescue.hpp). Each node that could supply the disks gets
// a rank, and the highest wins.
#pragma once

#include <compare>
#include <cstdint>
#include <limits>

namespace blixard::state {

/// The members are compared in this order, so each one matters only if all earlier ones are equal.
struct rescue_rank {
  /// The `stamp` of replicas that are in sync, which are newer than any outdated ones.
  static constexpr std::uint64_t in_sync = std::numeric_limits<std::uint64_t>::max();

  bool has_system_disk = false;
  std::int64_t disks = 0;       // how many of the VM's disks the node still has
  std::uint64_t stamp = 0;      // when its replicas were last in sync
  bool is_full_length = false;  // none of its files was shortened
  bool is_mounted = false;
  bool is_usable = false;    // the VM can start from its replicas, which have no known damage
  bool is_vms_node = false;  // the VM need not move

  friend auto operator<=>(const rescue_rank&, const rescue_rank&) = default;
};

}  // namespace blixard::state
