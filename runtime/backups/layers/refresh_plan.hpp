// Decides which layers turn a copy of one backup into a copy of another (layer.hpp). Pure.
//
// If the copy's layers of a piece are the first of the new backup's, only the others are needed.
// Otherwise the piece starts over. Layers count as the same only if their generations have the same
// id, because a full backup uses the same numbers for other data.
#pragma once

#include <cstdint>
#include <set>
#include <vector>

#include "runtime/backups/layers/layer.hpp"

namespace blixard::backups {

struct piece_update {
  struct layer {
    std::uint32_t generation = 0;
    std::uint64_t bytes = 0;
  };
  std::uint32_t number = 0;
  bool starts_over = false;   // a range for which no layer has data is all zeroes
  std::vector<layer> layers;  // newest first
};

/// Returns the pieces that change, in ascending order. `had` is null if the copy lacks the disk.
[[nodiscard]] std::vector<piece_update> plan_refresh(const pb::BackupIndex::Disk* had,
                                                     const pb::BackupIndex::Disk& wanted,
                                                     const std::set<std::uint32_t>& damaged);

}  // namespace blixard::backups
