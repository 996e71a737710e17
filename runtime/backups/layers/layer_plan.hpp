// Decides which layers a backup adds to those of the previous one, its parent.
//
// The parent records a kept mark, and the ranges in which it may differ from the disk at that mark.
// Those ranges and all changes since the mark go into the new layers. The mark of a stopped VM is
// only on one replica until the next start, so such a backup also records the mark before it.
//
// A piece starts over with a single layer once it has too many, or they outweigh the first. The
// limits vary between pieces, so that they are not all read again in the same night.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "runtime/backups/layers/layer.hpp"
#include "runtime/disks/files/disk_view.hpp"

namespace blixard::backups {

struct layer_plan {
  pb::BackupIndex::Disk disk;  // as it is in the new backup
  replication::range_set data;
  replication::range_set changed;
  std::string why_full = {};  // why no layer of the parent is used; empty if there is no parent

  /// Returns the header of the piece's newest layer.
  [[nodiscard]] std::string header_of(const pb::BackupIndex::Piece& piece) const;
};

/// The new layers have the generation after that of `parent`, which is empty for a full backup.
[[nodiscard]] layer_plan plan_layers(const disks::disk_view& view, bool is_stopped,
                                     const pb::BackupIndex& parent);
/// Returns the marks that plan_layers() may ask for, newest first.
[[nodiscard]] std::vector<disks::mark_id> marks_of(const pb::BackupIndex& parent);

}  // namespace blixard::backups
