// Tells which of two differing replicas is damaged, and describes the repair of one range. Pure.
//
// A verification keeps the checksums on which all replicas agreed, together with a mark. If neither
// replica shows a write to a range since that mark, the range must still have its checksum. The one
// that does not is damaged.
#pragma once

#include <algorithm>
#include <utility>

#include "messages/ids.hpp"
#include "runtime/disks/replication/decision.hpp"

namespace blixard::replication {

/// Values of repair::damaged that no checksum has.
inline constexpr block_sum only_unreadable = 0;  // rewrite only the parts that cannot be read
inline constexpr block_sum any_content = 2;

/// The conditions of a repair, which are checked just before the write, while no other write can
/// happen. The overwritten bytes are saved.
struct repair {
  block_sum damaged = only_unreadable;  // the target must have this checksum
  block_sum intact = 0;                 // the source must have this one, unless it is 0
};

struct compared_replicas {
  node_id local;
  node_id remote;
};

/// Returns the difference with its damaged replica named, if `agreed` shows it, and counts that in
/// `found`. `seen` has the local checksum first. `agreed` is 0 if it is unknown or outdated.
[[nodiscard]] inline difference judge(difference seen, block_sum agreed, compared_replicas nodes,
                                      finding& found) noexcept {
  if (agreed == seen.second) {
    seen.damaged = nodes.local;
    ++found.intact;
  } else if (agreed == seen.first) {
    std::swap(seen.first, seen.second);
    seen.damaged = nodes.remote;
    ++found.damaged;
  }
  return seen;
}

/// Returns true if a verification has covered all `others` that are or were in sync, and has left
/// nothing different or unread. Otherwise the old checksums must stay to tell which side is right:
/// a replica that was skipped may have the only good version of a block.
[[nodiscard]] inline bool have_agreed(const proposal& result, std::size_t others) noexcept {
  return result.found.size() >= others && result.unreadable == 0 &&
         std::ranges::all_of(result.found, [](const finding& f) {
           return f.repaired || f.differing + f.unreadable + f.unsettled == 0;
         });
}

}  // namespace blixard::replication
