// Sends the queued notifications, heartbeats, and this node's own message about a lost majority
// (README.md). One thread calls tick(), which never blocks.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <future>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "messages/ids.hpp"
#include "messages/schema/notifications.pb.h"
#include "runtime/base/os/curl.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/notifications/delivery.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::notifications {

class dispatcher {
 public:
  /// Starts a request. Tests replace this.
  using sender = std::function<std::future<delivery>(curl_request)>;

  struct moment {
    std::int64_t unix_ms = 0;
    std::uint64_t now_ns = 0;
    bool leads = false;
    bool has_leader = false;
    bool is_spokesman = false;  // no node with data and a lower id is reachable
  };

  dispatcher(node_id self, cluster_id cluster, sender send = {});

  /// Returns the outcomes to propose. Each is repeated until the state reflects it.
  [[nodiscard]] std::vector<pb::NotifyResult> tick(const state::machine& m, const moment& at);

 private:
  struct channel {
    std::deque<pb::Notification> own;  // messages about the majority, which go first
    std::future<delivery> sending;
    bool is_sending_own = false;
    std::optional<pb::NotifyResult> last;  // the last attempt for a queued message or a heartbeat
    std::vector<std::string> remaining;    // the recipients that it is still for; empty means all
    std::uint64_t ended_ns = 0;            // when the last attempt ended; 0 if there was none
    std::uint64_t proposed_ns = 0;
  };

  void watch_majority(const state::machine& m, const moment& at);
  void queue_own(const state::machine& m, const moment& at, bool is_resolved);
  static void collect(const std::string& target, channel& c, std::uint64_t now_ns);
  /// Returns true if the last outcome has yet to be recorded.
  [[nodiscard]] bool serve(const state::machine& m, const pb::Notifier& target, channel& c,
                           const moment& at);

  const node_id self_;
  const cluster_id cluster_;
  const sender send_;
  std::uint64_t leader_seen_ns_ = 0;
  std::int64_t outage_ms_ = 0;  // when the reported loss of the majority began; 0 if there is none
  std::map<std::string, channel> channels_;  // by the target's name
  worker worker_;                            // a stop aborts the requests in flight
};

}  // namespace blixard::notifications
