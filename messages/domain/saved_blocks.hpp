// The overwritten blocks that a node saves (runtime/disks/files/saved_blocks.hpp).
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <vector>

#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

inline constexpr int saved_sets_max = 32;                      // per replica
inline constexpr std::uint64_t saved_max_bytes = limits::GiB;  // likewise
inline constexpr std::int64_t saved_blocks_expire_ms = std::int64_t{30} * 86'400'000;

/// Returns the sets that `disk undo` can use, the newest first.
[[nodiscard]] inline std::vector<const pb::SavedBlocks*> saved_sets_of(const pb::Disk& disk) {
  std::vector<const pb::SavedBlocks*> out;
  for (const auto& one : disk.saved())
    if (one.blocks() != 0 && disk.undone_from().empty()) out.push_back(&one);
  std::ranges::stable_sort(out, std::greater{}, &pb::SavedBlocks::time_ms);
  return out;
}

}  // namespace blixard
