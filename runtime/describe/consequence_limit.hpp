// The bound on pb::Consequences, which the state machine and the clients share.
#pragma once

#include <string>

#include "messages/schema/stacks.pb.h"

namespace blixard {

/// A dry run names this many guests that stop, and as many losses.
inline constexpr int consequences_max = 20;

/// Replaces the sentences beyond the limit by their number.
inline void shorten(pb::Consequences& all) {
  const auto cut = [](auto& sentences, const char* what) {
    const int more = sentences.size() - consequences_max;
    if (more < 2) return;
    sentences.DeleteSubrange(consequences_max, more);
    sentences.Add(std::to_string(more) + what);
  };
  cut(*all.mutable_stops(), " more guests stop.");
  cut(*all.mutable_destroys(), " more losses are not listed.");
}

}  // namespace blixard
