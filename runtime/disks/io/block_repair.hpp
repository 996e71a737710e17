// Rewrites one range of a replica with the data of another (replication/evidence.hpp).
// What it overwrites is saved (files/saved_blocks.hpp).
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/disks/files/change_file.hpp"
#include "runtime/disks/replication/evidence.hpp"

namespace blixard::disks {

/// A replica's data file, which may be open for direct I/O.
struct repair_target {
  const std::string& directory;
  int fd;
  change_file& changes;
};

/// Makes the range at `offset` equal to `data`, durably, and returns true. Returns false and
/// changes nothing unless replication::may_repair() allows it, or if a version that may be the good
/// one cannot be saved. No other write
/// may be in flight. The file keeps its modification time, because a suspended guest is not resumed
/// if that has changed. Errors: those of a write.
[[nodiscard]] tl::expected<bool, error> repair_block(const repair_target& to, std::uint64_t offset,
                                                     std::span<const std::byte> data,
                                                     replication::repair fix);

}  // namespace blixard::disks
