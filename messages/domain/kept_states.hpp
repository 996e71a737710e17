// The snapshots in which rollbacks keep the states that they replace (pb::KeptState).
#pragma once

#include <cstdint>

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Returns the time from which the cluster may delete the snapshot (proposer's clock), or 0 if no
/// rollback has kept it.
[[nodiscard]] inline std::int64_t expiry_ms_of(const pb::Image& image) noexcept {
  const auto& source = image.source();
  return source.has_kept() ? image.created_ms() + std::int64_t{source.kept().seconds()} * 1000 : 0;
}

}  // namespace blixard
