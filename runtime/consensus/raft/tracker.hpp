// Tracks the members: the active configuration and, on a leader, each member's progress. Progress
// covers how far the member's log matches, which appends are in flight, and when the member last
// responded. A member is in one of three states:
//
//   probe      the match is unknown: send one append at a time until one is accepted
//   replicate  pipeline appends up to the in-flight window
//   snapshot   the needed entries are compacted: send nothing until the snapshot arrives or fails
#pragma once

#include <cstdint>
#include <vector>

#include "messages/entry.hpp"
#include "messages/ids.hpp"
#include "runtime/consensus/raft/quorum.hpp"
#include "runtime/consensus/raft/ring.hpp"
#include "runtime/consensus/raft/types.hpp"
#include "runtime/consensus/raft/window.hpp"

namespace blixard::raft {

/// The appends that were sent but not yet acknowledged. Their number and size are bounded by fixed
/// limits and, within those limits, by an adaptive window (window.hpp).
class inflights {
 public:
  using limits = flight_window::amount;
  /// A point in time: ticks for lease promises, and microseconds for delay measurements (0 if there
  /// is no clock).
  struct moment {
    std::uint64_t tick = 0;
    std::uint64_t us = 0;
  };
  explicit inflights(limits l) noexcept : window_(l) {}

  [[nodiscard]] bool full() const noexcept { return window_.is_full({sent_.size(), bytes_}); }
  [[nodiscard]] std::size_t count() const noexcept { return sent_.size(); }
  [[nodiscard]] std::uint64_t bytes() const noexcept { return bytes_; }
  [[nodiscard]] const flight_window& window() const noexcept { return window_; }
  void add(log_index last, std::uint64_t bytes, moment now);
  struct arrival {
    log_index last;        // last index of the newest acknowledged append; 0 if none
    std::uint64_t at = 0;  // the tick at which that append was sent
  };
  /// Frees all appends up to `match`, which the peer has acknowledged.
  arrival free_to(log_index match, moment now);
  void clear();

 private:
  struct sent {
    log_index last;
    std::uint64_t bytes = 0;
    std::uint64_t at = 0;  // ticks
    flight_window::mark mark;
  };
  flight_window window_;
  std::uint64_t bytes_ = 0;
  ring<sent> sent_;
};

/// The leader's view of one member. Invariant: match < next.
struct progress {
  progress(node_id who, log_index next_index, inflights::limits limits)
      : id(who), next(next_index), window(limits) {}

  node_id id;
  progress_state state = progress_state::probe;
  log_index match;  // highest index known to be durable on the member
  log_index next;   // the next entry to send
  inflights window;
  bool probe_sent = false;     // probe state: waiting for a response
  bool ping = false;           // replicate state: an append may be lost; send an empty one to check
  bool recent_active = false;  // responded in the current interval (one election timeout)
  std::uint32_t active_intervals = 0;  // consecutive earlier intervals with a response
  std::uint32_t rank = 0;              // the election rank that the member reported
  bool learner = false;                //
  bool witness = false;                // receives entries and snapshots without their data
  log_index pending_snapshot;          // snapshot state: index of the snapshot being sent
  log_index commit_sent;               // highest commit index sent in an append
  log_index newest_sent;               // highest index sent in this term, by append or snapshot
  log_index sent_before;               // value of newest_sent when `window` was last cleared
  std::uint64_t probe_at = 0;     // tick of the first append since `window` was cleared; 0 if none
  std::uint64_t lease_until = 0;  // the member votes for no other node through this tick
  std::uint64_t round = 0;        // newest read round that the member acknowledged
  std::uint64_t repair = 0;       // repair ID; if not 0, the member does not count toward commits
  std::uint64_t removal_round = 0;  // the round that announced the leader's removal; 0 if none yet
  bool knows_removal = false;

  [[nodiscard]] bool paused() const noexcept;
  void become_probe();
  void become_replicate();
  void become_snapshot(log_index index);
  /// Stops tracking the appends in flight. They may still arrive.
  void forget_sent();
  /// Resets the progress of a member that lost part of its log. `probe` is the first entry to try.
  void start_over(log_index probe);
  /// Records an acknowledgement. Returns false if it does not advance `match`.
  bool acknowledge(log_index acked);
  /// Records that the member rejected the append that follows index `rejected`. `agree` is the
  /// highest index at which the logs might match. Returns false if the rejection is stale.
  bool reject(log_index rejected, log_index agree);
};

class tracker {
 public:
  explicit tracker(inflights::limits limits) noexcept : limits_(limits) {}

  [[nodiscard]] const conf_state& conf() const noexcept { return conf_; }
  /// Activates `conf`. Existing members keep their progress; new members start probing at `next`.
  void set_conf(conf_state conf, log_index next);
  /// Starts the next check_quorum interval.
  void start_interval() noexcept;
  /// Resets all progress when this node becomes leader.
  void reset(log_index next);

  [[nodiscard]] progress* find(node_id id) noexcept;
  [[nodiscard]] const progress* find(node_id id) const noexcept;
  [[nodiscard]] std::vector<progress>& all() noexcept { return peers_; }
  [[nodiscard]] const std::vector<progress>& all() const noexcept { return peers_; }
  [[nodiscard]] bool is_voter(node_id id) const noexcept { return conf_.is_voter(id); }
  /// Returns true if `id` is the only voter.
  [[nodiscard]] bool is_only_voter(node_id id) const noexcept {
    return !conf_.joint() && conf_.voters.size() == 1 && conf_.voters.front() == id;
  }
  /// Returns the quorum_index() of a progress field.
  template <class Field>
  [[nodiscard]] std::uint64_t quorum_of(const Field& field) const {
    return quorum_index(conf_, [&](node_id id) { return field(*find(id)); });
  }
  /// Returns the data_index() of a progress field.
  template <class Field>
  [[nodiscard]] std::uint64_t data_of(const Field& field) const {
    return data_index(conf_, [&](node_id id) { return field(*find(id)); });
  }

 private:
  inflights::limits limits_;
  conf_state conf_;
  std::vector<progress> peers_;  // one per member of conf_, sorted by ID
};

}  // namespace blixard::raft
