// Clusters that were made of each other.
//
// What is left of a cluster, or a backup of it, goes on as another one (`blixard recover`, `blixard
// restore`), with an id of its own: so the nodes of the two refuse each other, whatever their
// programs know of this. The id's high bits stay. Whoever meets a node of the other cluster sees by
// them what has happened and can say what to do, without a memory of former ids that each member
// would have to keep.
#pragma once

#include <cstdint>

#include "messages/ids.hpp"

namespace blixard {

inline constexpr unsigned generation_bits = 24;

/// The id of a cluster that goes on from `former`; never that, nor 0. `random`: any bits.
[[nodiscard]] constexpr cluster_id next_generation(cluster_id former,
                                                   std::uint64_t random) noexcept {
  constexpr std::uint64_t own = (std::uint64_t{1} << generation_bits) - 1;
  const auto line = former.value() & ~own;
  auto id = line | (random & own);
  while (id == former.value() || id == 0) id = line | ((id + 1) & own);
  return cluster_id{id};
}

/// Whether one was made of the other, or both of a third. By chance: one pair in 2^40.
[[nodiscard]] constexpr bool are_generations(cluster_id a, cluster_id b) noexcept {
  return a && b && a != b && (a.value() ^ b.value()) >> generation_bits == 0;
}

/// Whether two ids, either of which may not be known yet (0), can be those of one cluster. Whatever
/// is not is kept apart: connections, and parts of a data directory.
[[nodiscard]] constexpr bool may_be_one(cluster_id a, cluster_id b) noexcept {
  return !a || !b || a == b;
}

/// Of two such clusters. Nobody but a person knows which of them is wanted.
inline constexpr const char* how_to_come_over =
    "one was recovered or restored from the other, and only one may run. Choose the one to keep. "
    "Stop the nodes of the other one, delete all but disks and vms from their data directories, "
    "and start them with --join HOST:PORT of a member of the one that you keep";

}  // namespace blixard
