// A disk that no VM has, where others are made of it: whether what lies on a node is what the
// cluster takes it for. Pure.
#pragma once

#include <cstdint>

#include "runtime/disks/replication/relay.hpp"

namespace blixard::replication {

/// Why no copy is to be made of it; null: it may be. `at_least`: the stamp that the cluster knows
/// of it; 0: nobody has ever said anything of it.
[[nodiscard]] inline const char* why_unfit(const stamp& says, std::uint64_t at_least) noexcept {
  if (says.is == stamp::word::mixture) return "the local disk is only partly resynchronized";
  // A file that was put back proves nothing, as one does of which nobody has ever said anything.
  const bool is_older = says.is != stamp::word::whole || says.generation < at_least;
  return at_least != 0 && is_older ? "the local disk is older than expected" : nullptr;
}

}  // namespace blixard::replication
