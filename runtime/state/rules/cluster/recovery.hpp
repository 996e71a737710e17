// Where the numbers of a cluster begin that was made of another one (machine::begin_cluster): log
// indexes, and with them versions of keys; numbers and generations of VMs.
//
// None that another cluster of the same line has given out may come again, and what is left of one
// says little about that: it may be a backup from before an earlier recovery, or a disk that had
// got nothing yet. But all of them have a clock. So the numbers of a new cluster begin where the
// time says, on a line that rises faster than any cluster counts:
//
//   numbers   |            . '           C is restored from a backup of A: it begins
//             |        . ' _C            behind all that B has given out, of which
//             |    . ' _B                its state knows nothing
//             |. '_____________A
//             +---------------------- time
//
// Where the clock is wrong, they go on far behind what is known.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "messages/ids.hpp"

namespace blixard::state {

struct inventory;

/// Clusters that `blixard recover` made this one of, one after the other, while a member of theirs
/// may come back as it was: it must not go on (runtime/net/transport/handshake.hpp). Not those of
/// which there was only a backup: that may be tried elsewhere.
[[nodiscard]] std::vector<cluster_id> ended_clusters(const inventory& now);

/// Ten times what the quickest cluster gives out.
inline constexpr std::uint64_t numbers_per_ms = 2'500;
inline constexpr std::int64_t first_ms = 1'704'067'200'000;  // 2024-01-01
inline constexpr std::int64_t longest_ms = 100LL * 366 * 24 * 3600 * 1000;
/// What one gives out in months of full load.
inline constexpr std::uint64_t recovery_gap = 1'000'000'000'000;
/// Each cluster begins with the first number behind a multiple of this.
inline constexpr std::uint64_t recovery_step = 1 << 16;
// Sums stay exact in JSON's numbers, for hundreds of wrong clocks.
static_assert(longest_ms * numbers_per_ms + 500 * recovery_gap < 1ULL << 53);

/// The first number of a cluster that is made at `unix_ms` (0: not known) of a state whose highest
/// is `known`.
[[nodiscard]] constexpr std::uint64_t first_number(std::uint64_t known,
                                                   std::int64_t unix_ms) noexcept {
  const auto since = std::clamp<std::int64_t>(unix_ms - first_ms, 0, longest_ms);
  const auto by_time = static_cast<std::uint64_t>(since) * numbers_per_ms;
  const auto least = by_time > known ? by_time : known + recovery_gap;
  return (least / recovery_step + 1) * recovery_step + 1;
}

}  // namespace blixard::state
