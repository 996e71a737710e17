// Checks the event stream against the log, and as seen by a client that follows the stream while
// switching between nodes. Throws `failure` on a violation.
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
  /// Called when a node with data has applied an entry. First calls for an index come in log order.
  void applied(const entry& e, const pb::Answer& answer, const state::machine& after);

 private:
  void take_new(const entry& e, const pb::Answer& answer, const state::machine& after);
  void follow(const state::machine& at);

  std::vector<pb::Event> stream_;  // each event as the first node recorded it
  log_index known_;                // stream_ is complete up to this index
  std::set<std::pair<std::string, std::uint64_t>> operations_;
  std::uint64_t calls_ = 0;
  std::uint64_t after_ = 0;   // the following client's cursor
  std::size_t received_ = 0;  // how many events of stream_ that client has received
};

/// Checks that a recovered or restored cluster has the former cluster's events, followed by an
/// event for the recovery or restore.
void expect_events_kept(const state::machine& former, const state::machine& now);

}  // namespace blixard::sim
