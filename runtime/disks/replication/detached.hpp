// Checks whether the local replica of a detached disk matches the cluster's record, and so may be
// the source of new replicas. Pure.
#pragma once

#include <cstdint>

#include "runtime/disks/replication/relay.hpp"

namespace blixard::replication {

/// Returns the reason why the replica must not be used as a source, or null if it may. `at_least`
/// is the stamp generation that the cluster has recorded; 0 means that the disk was never stamped.
[[nodiscard]] inline const char* why_unusable_as_source(const stamp& local,
                                                        std::uint64_t at_least) noexcept {
  if (local.status == stamp::condition::inconsistent)
    return "the local disk is only partly resynchronised";
  // A file that was restored from a backup is treated like one without a stamp.
  const bool is_older = local.status != stamp::condition::complete || local.generation < at_least;
  return at_least != 0 && is_older ? "the local disk is older than expected" : nullptr;
}

}  // namespace blixard::replication
