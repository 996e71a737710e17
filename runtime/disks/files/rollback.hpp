// Rolls a replica back to a snapshot in place, by writing only what differs.
//
// All data is compared, because a block may have rotted without a write. For the same reason, the
// replica gives up the marks that it shares with the others, so that they are compared in full too.
// It keeps those of backups, and the next one transfers only the writes.
//
// An interrupted rollback is repeated. A completed one must not be, because the guest may have
// written since, so the replica records which one it has had.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::disks {

struct rollback {
  std::string data_dir;
  std::string disk;      // the UUID as text
  std::string snapshot;  // a raw file that is not larger than the disk
};

/// Takes the replica's lock, and makes the replica durably equal to the snapshot. Errors: cancelled
/// if `should_continue` returns false; those of replica_file.
[[nodiscard]] tl::expected<void, error> roll_back(const rollback& what,
                                                  const std::function<bool()>& should_continue);

/// `index` is pb::Disk::Rollback.index. Errors: those of system_error.
[[nodiscard]] tl::expected<void, error> record_rollback(const std::string& directory,
                                                        std::uint64_t index);
/// Returns 0 if there is no record.
[[nodiscard]] std::uint64_t last_rollback_of(const std::string& directory);
/// Call this before another node or another rollback overwrites the replica.
void forget_rollback(const std::string& directory);

}  // namespace blixard::disks
