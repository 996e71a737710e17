// The input and output types of the Raft core, apart from messages: its configuration, the state
// read from disk, the reusable output, errors and the status report.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "messages/entry.hpp"
#include "messages/ids.hpp"
#include "runtime/consensus/raft/message.hpp"

namespace blixard::raft {

enum class role : std::uint8_t { follower, precandidate, candidate, leader };
[[nodiscard]] std::string_view to_string(role r) noexcept;

/// How a linearizable read is confirmed (thesis section 6.4).
enum class read_mode : std::uint8_t {
  safe,   // one quorum round per batch of reads
  lease,  // immediate while the leader's lease is valid; acts as `safe` without check_quorum
};

/// The reason why the core rejected a call. A rejected call changes nothing, unless stated
/// otherwise.
enum class refusal : std::uint8_t {
  dropped,         // transfer in progress, too much uncommitted data, or leader removed; retry
  no_leader,       // no leader is known
  not_leader,      // send the request to core::lead()
  not_promotable,  // not a voter, or a committed configuration entry is not applied yet
  conf_refused,    // raftlab's conf_refused convention "error" only; this core never returns it
  unknown_peer,    // a response from, or a request about, a node that is not a member
  invalid,         // invalid argument
  unsupported,
};
[[nodiscard]] std::string_view to_string(refusal r) noexcept;

/// Parameters of one core. Ticks are the driver's unit of time; 0 in any max_* means unlimited.
struct config {
  node_id id;
  /// The election timeout, after which a follower without a leader campaigns. It is drawn uniformly
  /// from [min, max] at each reset (section 5.2). The minimum is also the lease that check_quorum
  /// gives a leader.
  std::uint32_t election_min_ticks = 15;
  std::uint32_t election_max_ticks = 30;
  std::uint32_t heartbeat_ticks = 5;  // < election_min_ticks
  /// Up-to-date learners receive new entries in one batch at this interval, since no commit waits
  /// for them. 0 means that they receive entries immediately, like voters.
  std::uint32_t learner_ticks = 0;
  /// Election priority. Rank 0 campaigns first, and each further rank waits one more span of [min,
  /// max]. A leader transfers leadership to a voter with a lower rank that has been responsive and
  /// up to date for a while.
  std::uint32_t election_rank = 0;  // <= limits::election_rank_max
  std::uint64_t incarnation = 0;    // differs at each start, to detect stale read responses
  std::uint64_t seed = 1;           // for election timeouts; must differ per node and start
  bool prevote = true;              // thesis section 9.6
  bool check_quorum = true;         // thesis section 6.2: a leader without acks steps down
  /// With check_quorum, a leader steps down once it has had no quorum for this long, rounded up to
  /// whole intervals of election_min_ticks.
  std::uint32_t quorum_loss_ticks = 0;
  /// If true, an election lasts as long as the voters' syncs take (core_election.cpp).
  bool awaits_syncs = false;
  read_mode reads = read_mode::safe;
  /// For lease reads: the maximum difference between the nodes' clock rates, in percent.
  std::uint32_t clock_drift_percent = 10;
  /// For how long this node promises not to vote for another candidate after a message from its
  /// leader. A leader's lease rests on these promises, and the leader uses whatever duration each
  /// follower reports. Applies regardless of this node's `reads`, is capped at election_min_ticks,
  /// and requires check_quorum. 0 means election_min_ticks with lease reads, and no promise without
  /// them.
  std::uint32_t promise_ticks = 0;
  /// True if this node may have followed a leader before this start, and so may have forgotten a
  /// promise. It then grants no vote for restart_hold_ticks, which must cover the longest promise
  /// of any earlier incarnation (0 means promise_ticks). Set it to false only if the node certainly
  /// made no promise.
  bool restarted = true;
  std::uint32_t restart_hold_ticks = 0;
  /// By how many ticks a promise can end early. The first tick can come immediately, which makes 1.
  /// Add one if ticks can be late (the next tick then follows directly), and one more if clocks can
  /// jump.
  std::uint32_t promise_slack_ticks = 1;
  /// The length of a tick by this node's clock. Promises are sent in microseconds.
  std::uint32_t tick_us = 10'000;
  /// Non-zero if the disk lost entries that this node had acknowledged (recovery::repair_to in the
  /// storage layer). The value identifies the repair and must differ at each start. See
  /// core::recovering().
  std::uint64_t repair = 0;
  /// The maximum number of unacknowledged appends per peer, and of payload bytes in them. If the
  /// driver supplies a clock (set_clock_us()), these are the upper limits of an adaptive window.
  std::uint32_t max_inflight_msgs = 256;
  std::uint64_t max_inflight_bytes = 0;
  std::uint64_t max_msg_bytes = 1 << 20;    // payload bytes per append; one entry always fits
  std::uint64_t max_committed_bytes = 0;    // payload bytes per output; one entry always fits
  std::uint64_t max_uncommitted_bytes = 0;  // above this, the leader drops proposals
  /// The maximum size of the entries that a leader holds in memory while they wait for its own
  /// disk; followers can commit them without it. At the limit, the leader drops proposals. Once
  /// half of the limit is committed but unsynced, it transfers leadership to the most up-to-date
  /// voter.
  std::uint64_t max_unsynced_bytes = 0;
  /// If true, a leader that is no longer a voter steps down once it has applied the removal and a
  /// quorum of the others has committed it. If false, it keeps leading until its term ends.
  bool step_down_on_removal = true;
  /// If true, committed entries are output only once they are also durable on this node. Use this
  /// if the state machine outlives the process. If false, they are output as soon as they are
  /// committed, which is safe for a state machine that is rebuilt from the snapshot and log.
  bool commit_persisted = false;
  /// If true, followers forward proposals and transfers. If false, they return not_leader.
  bool forward = true;
};

/// The disk state at a restart. It can be any prefix of what was written (README.md, "Driving the
/// core").
struct disk_state {
  hard_state hard;
  std::shared_ptr<const blixard::snapshot> snapshot;  // null if there is none
  std::vector<entry> entries;  // contiguous; may start at or below the snapshot's index
};

struct soft_state {
  raft::role role = raft::role::follower;
  node_id lead;  // 0 if unknown
  friend bool operator==(const soft_state&, const soft_state&) = default;
};

/// The read that was requested with `context` may be served from any state at or above `index`.
struct read_state {
  std::uint64_t context = 0;
  log_index index;
  bool by_lease = false;  // confirmed by the lease, without a quorum round
  friend bool operator==(const read_state&, const read_state&) = default;
};

/// The work that has accumulated since the last output. The driver owns this object and passes it
/// in again each time. The vectors keep their capacity, so the steady state allocates nothing.
///
/// The driver must:
/// - write the snapshot, the entries and the hard state, in that order, and then call
///   persisted(seq);
/// - send each message only after persisted(message.after);
/// - apply `committed` in order and call applied().
///
/// Several outputs may be waiting for persisted() at the same time.
struct output {
  persist_seq seq;                 // 0 if there is nothing to persist; strictly increasing
  bool must_sync = false;          // if false, losing the whole write is harmless
  std::optional<soft_state> soft;  // set if changed
  std::optional<hard_state> hard;  // set if changed; to persist
  std::shared_ptr<const blixard::snapshot> snapshot;  // if received; to persist and install
  std::vector<entry> entries;                         // to persist; may overwrite entries
  std::vector<entry> committed;                       // to apply, contiguous, never repeated
  std::vector<message> messages;                      // see message::after
  std::vector<read_state> reads;
  std::optional<conf_state> conf;  // the active configuration, if it changed
  bool repaired = false;           // recovery is complete; the store can clear its damage record

  /// Clears all fields but keeps the vectors' capacity.
  void clear();
};

/// A witness is a voter that stores entry terms but no data. Only a non-member can become a
/// witness.
enum class conf_op : std::uint8_t { voter = 0, learner = 1, remove = 2, update = 3, witness = 4 };
enum class conf_transition : std::uint8_t { automatic = 0, implicit = 1, explicit_ = 2 };

/// A proposed configuration change. The data of an entry_kind::conf entry is this struct, encoded
/// as pb::ConfChange. An empty list of changes means "leave the joint configuration".
struct conf_change {
  struct single {
    conf_op op = conf_op::voter;
    node_id node;
    friend bool operator==(const single&, const single&) = default;
  };
  std::vector<single> changes;
  /// - automatic: a simple change if that is safe, otherwise like `implicit`
  /// - implicit: a joint configuration that the leader leaves automatically
  /// - explicit_: a joint configuration that a second change must leave
  conf_transition transition = conf_transition::automatic;
  slice context;  // opaque to Raft; passed to the state machine with the change
  friend bool operator==(const conf_change&, const conf_change&) = default;
};

enum class report_kind : std::uint8_t { unreachable, snapshot_ok, snapshot_failed };

enum class progress_state : std::uint8_t { probe, replicate, snapshot };
[[nodiscard]] std::string_view to_string(progress_state s) noexcept;

/// The leader's view of one member.
struct peer_status {
  node_id id;
  progress_state state = progress_state::probe;
  log_index match;  // highest index known to be durable on the member
  log_index next;   // the next entry to send
  bool paused = false;
  std::uint32_t inflight = 0;  // unacknowledged appends
  std::uint64_t inflight_bytes = 0;
  std::uint64_t window_messages = 0;  // current in-flight limit; 0 means unlimited
  std::uint64_t window_bytes = 0;
  std::uint64_t delay_us = 0;  // shortest recent acknowledgement delay; 0 if not measured
  std::uint32_t rank = 0;      // the election rank that the member reported
  log_index pending_snapshot;  // 0 if none
  bool recent_active = false;  // responded in the current check_quorum interval
  bool learner = false;
  bool witness = false;     // a voter without data
  bool recovering = false;  // lost part of its log; does not count toward commits until repaired
};

struct status {
  raft::role role = raft::role::follower;
  node_id lead;
  hard_state hard;
  log_index applied;
  conf_state conf;
  bool voter = false;
  bool recovering = false;
  log_index first;                 // the oldest entry still in memory (last + 1 if none)
  log_index last;                  //
  term last_term;                  //
  log_index stable;                // last durable index
  std::vector<peer_status> peers;  // leaders only, sorted by id, this node included
};

}  // namespace blixard::raft
