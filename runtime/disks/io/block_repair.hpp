// Rewrites one range of a replica with the data of another (replication/repair.hpp).
//
//   disks/UUID/overwritten.N   what repairs have overwritten, at its offset on the disk
//
// These files are sparse. A range goes to the first one that does not have it yet, and only the
// user deletes them.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/limits.hpp"
#include "runtime/disks/files/change_file.hpp"
#include "runtime/disks/replication/repair.hpp"

namespace blixard::disks {

inline constexpr int overwritten_files_max = 8;
inline constexpr std::uint64_t overwritten_file_max_bytes = 128 * limits::MiB;

/// A replica's data file, which may be open for direct I/O.
struct repair_target {
  const std::string& directory;
  int fd;
  change_file& changes;
};

/// Makes the range at `offset` equal to `data`, durably, and returns true. Returns false and
/// changes nothing if the range is not what `damaged` says (replication::repair). No other write
/// may be in flight. The file keeps its modification time, because a suspended guest is not resumed
/// if that has changed. Errors: disk_full if the old content cannot be saved; those of a write.
[[nodiscard]] tl::expected<bool, error> repair_block(const repair_target& to, std::uint64_t offset,
                                                     std::span<const std::byte> data,
                                                     replication::block_sum damaged);

}  // namespace blixard::disks
