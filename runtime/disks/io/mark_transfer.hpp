// Passes a disk's kept marks (kept_marks.hpp) to a replica that has just become equal to it. That
// is how a backup stays incremental after a migration or a failover.
#pragma once

#include <algorithm>
#include <cstdint>
#include <span>

#include "messages/buffer.hpp"
#include "runtime/disks/files/change_file.hpp"
#include "runtime/disks/io/wire.hpp"

namespace blixard::disks {

/// Calls `send(message, body)` for each request.
template <class Send>
void send_kept_marks(change_file& changes, std::uint8_t disk, const Send& send) {
  const auto marks = changes.kept();
  for (const auto mark : marks) {
    const auto changed = changes.changes_since_kept(mark);
    if (!changed) continue;
    const auto words = changed->words();
    for (auto rest = std::as_bytes(std::span{words}); !rest.empty();) {
      const auto part = rest.first(std::min(rest.size(), body_max_bytes));
      send(message{.what = verb::kept_changes, .disk = disk}, slice::copy_of(part));
      rest = rest.subspan(part.size());
    }
    send(message{.what = verb::keep, .disk = disk, .offset = mark}, slice{});
  }
  if (!marks.empty()) send(message{.what = verb::mark, .disk = disk}, slice{});
}

}  // namespace blixard::disks
