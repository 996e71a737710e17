// A disk of a snapshot becomes the file that restic stores: a qcow2, since restic would read a hole
// as it reads data.
//
// Packing a disk, and restic's reading of it, are most of a run's work. Both are spared where the
// disk is byte for byte what the last good backup has:
//
//   raw ─► fingerprint ─┬─ another one ─► qemu-img ─► a file with the time of this run
//                       └─ the same ─► a stand-in: a hole with the former file's size and time
//
// restic takes the content of such a file from the former backup, unread. If it read a stand-in
// after all, it would store zeroes: its caller has to count what it has left unread.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/backup_stores.pb.h"

namespace blixard::backups {

/// The sha256 of a raw disk's size and of each block that is not all zeroes, with its place. Holes
/// cost nothing, and make no difference.
[[nodiscard]] tl::expected<std::string, error> fingerprint_of(const std::string& path,
                                                              const std::function<bool()>& goes_on);

struct packing {
  std::string raw;
  std::string to;
  std::int64_t now_ms = 0;
  /// The same disk in the last good backup; null: there is none. @pre It is older than `now_ms`.
  const pb::PackedDisk* former = nullptr;
  /// Whether there is room for a second copy of that file.
  std::function<tl::expected<void, error>(const std::string& path)> has_room_for;
  std::function<bool()> goes_on;
};
/// Without a name. `to` is a stand-in if it was packed before `now_ms`.
[[nodiscard]] tl::expected<pb::PackedDisk, error> pack_disk(const packing& what);

/// By that and by its size restic tells whether a file has changed.
[[nodiscard]] tl::expected<void, error> set_modified(const std::string& path, std::int64_t unix_ms);

}  // namespace blixard::backups
