// The ids of related clusters, where one was recovered or restored from another.
//
// `blixard recover` and `blixard restore` create a cluster with a new id, so that nodes of the old
// and the new cluster reject each other in every version. The new id keeps the high bits of the old
// one. A node that meets a node of the other cluster can therefore recognise the situation and
// explain what to do, without every member having to store a list of former ids.
#pragma once

#include <cstdint>

#include "messages/ids.hpp"

namespace blixard {

inline constexpr unsigned generation_bits = 24;

/// Returns the id for a cluster that succeeds `former`. It is never `former` or 0. `random` is any
/// random value.
[[nodiscard]] constexpr cluster_id next_generation(cluster_id former,
                                                   std::uint64_t random) noexcept {
  constexpr std::uint64_t own = (std::uint64_t{1} << generation_bits) - 1;
  const auto line = former.value() & ~own;
  auto id = line | (random & own);
  while (id == former.value() || id == 0) id = line | ((id + 1) & own);
  return cluster_id{id};
}

/// Returns true if one cluster descends from the other, or both from a third. Unrelated ids match
/// with a probability of 2^-40.
[[nodiscard]] constexpr bool are_related_clusters(cluster_id a, cluster_id b) noexcept {
  return a && b && a != b && (a.value() ^ b.value()) >> generation_bits == 0;
}

/// Returns true if two ids, either of which may still be unknown (0), can belong to the same
/// cluster. Connections and parts of a data directory that fail this test are kept apart.
[[nodiscard]] constexpr bool may_be_same_cluster(cluster_id a, cluster_id b) noexcept {
  return !a || !b || a == b;
}

/// The advice shown when two related clusters meet. Only an operator can decide which one to keep.
inline constexpr const char* related_clusters_advice =
    "one was recovered or restored from the other, and only one may run. Choose the one to keep. "
    "Stop each node of the other one, and add it to the one that you keep: with `node invite --id "
    "N` and `blixard join`, or with --join HOST:PORT --rejoin. Its disks stay";

/// The advice for a node that cannot continue with its log.
inline constexpr const char* rejoin_advice =
    "run `node invite --id N` on a member and `blixard join TOKEN --rejoin` here, or start this "
    "node once with --join HOST:PORT --rejoin. That sets its log aside, and keeps its disks";

}  // namespace blixard
