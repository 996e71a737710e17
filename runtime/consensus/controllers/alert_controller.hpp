// The leader's controller for alerts. It compares the list of problems with the open
// alerts, and proposes the differences in batches. Each batch becomes one message.
//
// A problem is raised once it has lasted for --notify-after, and resolved once it has been gone for
// as long, so a short outage or a crash loop causes no flood. The problems with one cause do not
// begin or end at the same instant, so two rules keep them together:
//
// - A batch waits, for up to --notify-after, while other changes are about to become due.
// - A resolution waits, for up to ten minutes, while an alert of its kind and batch is still open.
//
// All timers are local, so a new leader starts them again. That delays a message but loses none.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "messages/buffer.hpp"
#include "messages/schema/notifications.pb.h"

namespace blixard::state {
class machine;
struct problem_list;
}  // namespace blixard::state

namespace blixard::consensus {

class alert_controller {
 public:
  static constexpr std::uint64_t scan_interval_ns = 1'000'000'000;
  static constexpr std::uint64_t resolution_delay_max_ns = 600'000'000'000;

  /// Returns the encoded command to propose, or an empty slice. Call only on the leader.
  [[nodiscard]] slice due(const state::machine& m, const state::problem_list& problems,
                          std::int64_t unix_ms, std::uint64_t now_ns);

 private:
  struct sighting {
    std::uint64_t first_ns = 0;
    std::uint64_t last_ns = 0;
  };
  struct scan;

  void note_sightings(const state::problem_list& problems, const scan& s);
  void find_raised(const state::problem_list& problems, scan& s) const;
  void find_resolved(scan& s);
  void add_events(const state::machine& m, pb::AlertsChange& out);

  std::map<std::string, sighting> seen_;  // open alerts, and problems that were seen recently
  /// Those that are not raised yet. Their VM may be deleted or have another outage meanwhile.
  std::map<std::string, pb::Alert> incidents_;
  std::uint64_t last_scan_ns_ = 0;
  std::uint64_t due_since_ns_ = 0;  // since when a batch has been waiting; 0 if none is
  std::uint64_t next_events_ns_ = 0;
  std::uint64_t unwanted_events_index_ = 0;  // no target wants an unsent event up to this index
};

}  // namespace blixard::consensus
