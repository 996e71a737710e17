// Records the leader's diagnosis of links (runtime/state/rules/cluster/links.hpp) once it has
// lasted. The nodes notice a change at different times, so it passes through wrong stages.
#pragma once

#include <cstdint>
#include <map>

#include "messages/buffer.hpp"
#include "runtime/state/rules/cluster/links.hpp"

namespace blixard::consensus {

class link_controller {
 public:
  /// Returns the encoded command to propose, or an empty slice. Call only on the leader.
  [[nodiscard]] slice due(const state::inventory& in, const state::node_observer& observer,
                          std::int64_t unix_ms, std::uint64_t now_ns);

 private:
  struct sighting {
    std::uint64_t first_ns = 0;
    std::uint64_t last_ns = 0;
  };

  [[nodiscard]] state::link_diagnosis lasting(const state::link_diagnosis& recorded) const;

  std::map<state::link_diagnosis::value_type, sighting> seen_;
  std::uint64_t checked_ns_ = 0;
};

}  // namespace blixard::consensus
