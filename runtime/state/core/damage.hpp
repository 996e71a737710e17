// The cluster's record of damage in a disk, from evidence_level on. The nodes judge the blocks
// (runtime/disks/replication/evidence.hpp); this keeps what they need for that between their runs.
//
// A verdict (pb::Difference) names a damaged replica, and lasts until a verification finds that the
// replicas agree in that block. Disk.differs and Copy.damaged follow from the verdicts.
#pragma once

#include <cstdint>

#include "messages/schema/cluster.pb.h"

namespace blixard::state {

/// The maximum length of pb::Disk.differences.
inline constexpr int listed_differences_max = 512;

/// Moves the differences from Vm.verified, which has just been set, into the disks.
void record_verdicts(pb::Vm& vm);

/// Records the damage that a change reports for the disk with that index. Returns the number of
/// verdicts that are new.
std::uint64_t record_reported_damage(pb::Disk& disk, std::uint32_t index,
                                     const pb::CopiesChange& change);

/// Call this when the replica on `node` has got a block from any other one.
void record_repair_from_others(pb::Disk& disk, std::uint64_t node);

/// Call this when `change` has made a replica in sync. `before` is that replica's former record.
void record_resynchronisation(pb::Disk& disk, const pb::Disk::Copy& before,
                              const pb::CopiesChange& change);

/// Clears Disk.is_read unless the disk has more than the configured replicas, because a later
/// removal needs a new reading.
void forget_read_if_unneeded(pb::Disk& disk, std::uint32_t configured);

/// Clears Disk.is_read if only the replica on `dropped` was read, or if the removal has had to
/// wait, because a drive may have failed meanwhile. Returns true if it has.
[[nodiscard]] bool forget_read_if_void(pb::Disk& disk, const pb::Verified& last,
                                       std::uint64_t dropped, std::int64_t now_ms);

/// Call this after replicas were dropped.
void forget_damage_of_dropped(pb::Disk& disk);

}  // namespace blixard::state
