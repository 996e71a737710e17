// The stream of events, as somebody sees it who follows it at one node after the other, and as the
// log says that it has to be. Throws `failure`.
#pragma once

#include <cstddef>
#include <cstdint>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "messages/entry.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::state {
class machine;
}

namespace blixard::sim {

class events_model {
 public:
  /// A node with data has applied that entry. Whoever is first does so in the order of the log.
  void applied(const entry& e, const pb::Answer& answer, const state::machine& after);

 private:
  void take_new(const entry& e, const pb::Answer& answer, const state::machine& after);
  void follow(const state::machine& at);

  std::vector<pb::Event> stream_;  // as the first node had each
  log_index known_;                // up to there
  std::set<std::pair<std::string, std::uint64_t>> operations_;
  std::uint64_t calls_ = 0;
  std::uint64_t after_ = 0;  // of the follower
  std::size_t heard_ = 0;    // of stream_
};

/// A cluster that is made of another one has its events, and then one that says so.
void expect_events_kept(const state::machine& former, const state::machine& now);

}  // namespace blixard::sim
