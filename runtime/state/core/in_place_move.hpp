// What the rules need to know about `disk move --live --in-place` (placement/live_move.hpp).
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

#include "messages/domain/pools.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::state {

/// With fewer, a single replica would have the data while another one is rebuilt.
inline constexpr std::uint32_t in_place_replicas_min = 3;

[[nodiscard]] inline bool moves_in_place(const pb::Vm& vm, const pb::Disk& disk) noexcept {
  return disk.live_move().in_place() && !disk.live_move().has_failure() &&
         vm.spec().copies() >= in_place_replicas_min;
}
[[nodiscard]] inline bool moves_in_place(const pb::Vm& vm) noexcept {
  return std::ranges::any_of(vm.disks(), [&](const auto& d) { return moves_in_place(vm, d); });
}

/// Returns true if a replica is missing or out of date.
[[nodiscard]] inline bool lacks_redundancy(const pb::Vm& vm, const pb::Disk& disk) noexcept {
  return std::cmp_less(std::ranges::count_if(disk.copies(), is_in_sync), vm.spec().copies());
}

/// A move in place outlasts the last old replica, until its successor is in sync.
[[nodiscard]] inline bool has_finished_moving(const pb::Vm& vm, const pb::Disk& disk) noexcept {
  return !has_unmoved_replica(disk) && !(moves_in_place(vm, disk) && lacks_redundancy(vm, disk));
}

}  // namespace blixard::state
