// Who votes. Each write waits for a majority of the voters, so that a large cluster has few of
// them: the others are learners, which have the log, run VMs and take a lost voter's place.
//
//   fewer than wanted    learners that have caught up become voters
//   more than wanted     voters become learners: silent ones first, then where several are together
//   as many              a learner takes the place of a voter that has been silent
//                        for long, or of one that shares its zone, or its host,
//                        with more voters than the learner would
//
// Pure: the leader looks now and then, and changes one thing at a time.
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
  static constexpr std::uint32_t everybody = UINT32_MAX;
  /// Where a member is: hashes of its label `zone` and of its host's address; 0: not known.
  struct slot {
    node_id id;
    std::uint64_t zone = 0;
    std::uint64_t host = 0;
  };
  std::uint32_t wanted = everybody;
  std::vector<slot> slots;  // ascending by id
};

[[nodiscard]] voter_set voter_set_of(const state::machine& m);

/// The next change, for `leader`; without changes: none. `peers` as it sees them, with those as
/// active that have answered lately; a learner is ready when it has `enough`.
[[nodiscard]] raft::conf_change next_change(const voter_set& who, const conf_state& conf,
                                            std::span<const raft::peer_status> peers,
                                            node_id leader, log_index enough);

}  // namespace blixard::consensus
