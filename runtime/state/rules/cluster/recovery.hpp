// Chooses the starting values for the counters of a cluster that is recovered or restored from
// another one (machine::begin_cluster): log indexes (below which no key version is issued), VM ids
// and VM generations.
//
// The new cluster must not reuse a number issued by any related cluster. The surviving state is no
// reliable guide: it may be a backup from before an earlier recovery, or a disk that had received
// nothing yet. But every cluster has a clock. So the counters start at a value derived from the
// current time, on a line that rises faster than any cluster can count:
//
//   numbers   |            . '           C is restored from a backup of A. It starts
//             |        . ' _C            above all numbers that B has issued, although
//             |    . ' _B                its state has no record of B.
//             |. '_____________A
//             +---------------------- time
//
// If the clock is wrong, the counters start far above the highest known number instead.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/state/core/replica_gate.hpp"

namespace blixard::state {

struct inventory;

/// Returns the ids of the clusters that `blixard recover` replaced to form this one, as long as one
/// of their members may still come back with its old state. Such a member must not continue
/// (runtime/net/transport/handshake.hpp). Clusters restored from a backup are not included, because
/// a backup may be restored elsewhere as a test.
[[nodiscard]] std::vector<cluster_id> replaced_clusters(const inventory& now);

/// Several times the rate at which the fastest cluster issues numbers.
inline constexpr std::uint64_t numbers_per_ms = 2'500;
inline constexpr std::int64_t first_ms = 1'704'067'200'000;  // 2024-01-01
inline constexpr std::int64_t time_span_max_ms = 100LL * 366 * 24 * 3600 * 1000;
/// As many numbers as a cluster issues in weeks at full load.
inline constexpr std::uint64_t recovery_gap = 1'000'000'000'000;
// The numbers stay exact as JSON numbers, even after hundreds of recoveries with a wrong clock.
static_assert(time_span_max_ms * numbers_per_ms + 500 * recovery_gap < 1ULL << 53);

/// Returns the first number for a cluster that is created at `unix_ms` (0 if unknown) from a state
/// whose highest number is `known`.
[[nodiscard]] constexpr std::uint64_t first_number(std::uint64_t known,
                                                   std::int64_t unix_ms) noexcept {
  const auto since = std::clamp<std::int64_t>(unix_ms - first_ms, 0, time_span_max_ms);
  const auto by_time = static_cast<std::uint64_t>(since) * numbers_per_ms;
  const auto least = by_time > known ? by_time : known + recovery_gap;
  return (least / recovery_step + 1) * recovery_step + 1;
}

}  // namespace blixard::state
