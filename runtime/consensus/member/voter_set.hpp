// Chooses which members vote. Each write waits for a majority of the voters, so a large cluster has
// only a few. The other members are learners: they receive the log, run VMs and can replace a lost
// voter.
//
//   too few voters    promote learners that have caught up
//   too many voters   demote voters: unresponsive ones first, then those that share a location
//   the right number  replace a voter with a learner if the voter has long been unresponsive, or
//                     if it shares its zone or host with more voters than the learner would
//
// The code is pure. The leader calls it periodically and makes one change at a time.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "messages/ids.hpp"
#include "messages/limits.hpp"
#include "runtime/consensus/raft/types.hpp"

namespace blixard::state {
class machine;
}

namespace blixard::consensus {

struct voter_set {
  static constexpr std::uint32_t all_members = UINT32_MAX;
  /// A member's location: hashes of its `zone` label and its host address. 0 means unknown.
  struct slot {
    node_id id;
    std::uint64_t zone = 0;
    std::uint64_t host = 0;
  };
  std::uint32_t wanted = all_members;
  std::vector<slot> slots;  // sorted by ID
};

[[nodiscard]] voter_set voter_set_of(const state::machine& m);

/// Returns the next configuration change for `leader` to propose; it is empty if none is needed. In
/// `peers`, `recent_active` marks the members that responded recently. A learner is ready once its
/// log reaches index `enough`.
[[nodiscard]] raft::conf_change next_change(const voter_set& who, const conf_state& conf,
                                            std::span<const raft::peer_status> peers,
                                            node_id leader, log_index enough);

}  // namespace blixard::consensus
