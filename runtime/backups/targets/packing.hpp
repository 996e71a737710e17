// Converts a snapshot's disk into the file that restic stores. The format is qcow2, because restic
// reads holes as if they were data.
//
// Converting a disk and having restic read it are most of the work of a run. Both are skipped if
// the disk is identical to the one in the last good backup:
//
//   raw ─► fingerprint ─┬─ changed ───► qemu-img ─► a file with the time of this run
//                       └─ unchanged ─► a placeholder: a hole with the old file's size and time
//
// restic takes the content of a placeholder from the previous backup without reading it. If it did
// read one, it would store zeroes, so the caller must check how many files restic left unread.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/backup_stores.pb.h"

namespace blixard::backups {

/// Returns the sha256 over a raw disk's size and over each non-zero block with its offset. Holes
/// are skipped and hash the same as zeroes.
[[nodiscard]] tl::expected<std::string, error> fingerprint_of(
    const std::string& path, const std::function<bool()>& should_continue);

struct packing {
  std::string raw;
  std::string to;
  std::int64_t now_ms = 0;
  /// The same disk in the last good backup, or null if there is none. @pre It is older than
  /// `now_ms`.
  const pb::PackedDisk* former = nullptr;
  /// Checks that there is enough free space for a second copy of the file.
  std::function<tl::expected<void, error>(const std::string& path)> check_space_for_copy;
  std::function<bool()> should_continue;
};
/// Writes `what.to`. The result's name is not set. The file is a placeholder if the result's
/// packed_ms is before `now_ms`.
[[nodiscard]] tl::expected<pb::PackedDisk, error> pack_disk(const packing& what);

/// Sets the modification time, which restic compares, along with the size, to detect changes.
[[nodiscard]] tl::expected<void, error> set_modified(const std::string& path, std::int64_t unix_ms);

}  // namespace blixard::backups
