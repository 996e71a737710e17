// The Raft consensus core: a pure, deterministic state machine.
//
// The core uses no threads, clocks, entropy, disks or sockets. A driver (the raft actor, the
// simulator or raftlab) feeds it ticks, messages, proposals and disk acknowledgements.
// take_output() returns the data that the driver must persist, send and apply. The same inputs in
// the same order always produce the same outputs.
//
//      tick, step, propose, read_index ...          persisted(seq), applied(index)
//                     |                                      ^
//                     v                                      |
//                 +-------- core --------+   take_output   +---- driver ----+
//                 | log  tracker  reads  | --------------> | disk, network, |
//                 +----------------------+                 | state machine  |
//                                                          +----------------+
//
// Sources: Ongaro & Ousterhout 2014 ("section n") and Ongaro's 2014 thesis ("thesis section n").
// runtime/consensus/raft/README.md describes the persist gate, which holds back a message until the
// state that it depends on is durable.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/entry.hpp"
#include "runtime/consensus/raft/gate.hpp"
#include "runtime/consensus/raft/log.hpp"
#include "runtime/consensus/raft/message.hpp"
#include "runtime/consensus/raft/ring.hpp"
#include "runtime/consensus/raft/tracker.hpp"
#include "runtime/consensus/raft/types.hpp"

namespace blixard::raft {

class core {
 public:
  /// Starts or restarts a node from its disk state. `applied` is the last index that the state
  /// machine already has; entries up to that index are not output again. `latest_snapshot` is the
  /// snapshot that a leader sends to followers that are too far behind; null means the one in
  /// `disk`. A single node that bootstraps a cluster starts with a snapshot at index 1, term 1 and
  /// configuration {voters: [self]}.
  core(const config& conf, const disk_state& disk, log_index applied,
       std::shared_ptr<const snapshot> latest_snapshot = nullptr);

  core(const core&) = delete;
  core& operator=(const core&) = delete;

  // --- inputs. None of these blocks; their effects appear in the next take_output().

  /// Advances logical time by one tick.
  void tick();

  /// Accounts for ticks that the driver missed because the process was stopped or its thread was
  /// late. The missed ticks shorten a leader's lease and bring its next heartbeat forward. They do
  /// not count toward this node's election timeout or its own promise not to vote.
  void skip(std::uint64_t ticks) noexcept;

  /// Sets the current time of the driver's monotonic clock, in microseconds (not 0). The time is
  /// used only to measure acknowledgement delays (window.hpp). If the driver never calls this, the
  /// in-flight windows stay at the limits in `config`.
  void set_clock_us(std::uint64_t us) noexcept { clock_us_ = us; }

  struct disk_speed {
    std::uint32_t sync_ticks = 0;  // how long a sync takes
    /// Keeps this node out of an election for so many further ticks after it has lost its leader,
    /// so that nodes with faster disks can decide it. The node still answers real vote requests.
    std::uint32_t delay_ticks = 0;
  };
  void set_disk_speed(disk_speed measured) noexcept { disk_speed_ = measured; }
  /// Sets the voters that do not reach all nodes. A leader does not yield to them by itself.
  void set_unfit_to_lead(std::vector<node_id> voters) noexcept { unfit_ = std::move(voters); }
  [[nodiscard]] bool is_fit_to_lead(node_id id) const noexcept;

  /// Starts an election immediately, with a pre-vote if enabled. A leader ignores the call. Errors:
  /// not_promotable.
  tl::expected<void, refusal> campaign();

  /// On a leader, appends a command to the log and returns its index. On a follower with
  /// config::forward, forwards the command and returns index 0. Sends nothing by itself:
  /// take_output() forms the batches. Errors: dropped, no_leader, not_leader.
  tl::expected<log_index, refusal> propose(slice data);

  /// Like propose(), but for a configuration change. Only one change may be in flight, and none
  /// before the leader has committed an entry of its own term. A rejected change is appended as an
  /// empty normal entry; check log().at(index).kind to detect that.
  tl::expected<log_index, refusal> propose_conf(const conf_change& change);

  /// Handles a message from a peer and moves the entries out of `m`. Errors: unknown_peer for a
  /// response from a non-member; invalid for a message that is malformed or not addressed to this
  /// node.
  tl::expected<void, refusal> step(message&& m);

  /// Requests an index that is safe for a linearizable read. The result appears in output::reads. A
  /// leader change can lose the request, so the driver must retry. A retry with the same context
  /// cancels the earlier request. Errors: no_leader.
  tl::expected<void, refusal> read_index(std::uint64_t context);

  /// Transfers leadership to `target` (thesis section 3.10). Errors: no_leader, not_leader,
  /// unknown_peer.
  tl::expected<void, refusal> transfer(node_id target);

  /// Makes a follower forget its leader, so that it can grant votes immediately. A leader ignores
  /// the call.
  void forget_leader();

  /// Reports a transport event: the peer is unreachable, or its snapshot transfer succeeded or
  /// failed. Errors: unknown_peer.
  tl::expected<void, refusal> report(node_id peer, report_kind what);

  /// Sets the snapshot that a leader sends to followers. Ignores a snapshot that is older than the
  /// current one.
  void set_snapshot(std::shared_ptr<const snapshot> snap);

  /// Discards the entries below `first`. Errors: invalid if first > applied + 1, or if an output
  /// has not yet included those entries. A member that still needs one of them receives nothing
  /// until set_snapshot() provides a snapshot that covers the discarded entries.
  tl::expected<void, refusal> compact(log_index first);

  /// Reports that all outputs up to `seq` are durable. Idempotent; the driver may skip sequence
  /// numbers.
  void persisted(persist_seq seq);

  /// Reports that committed entries up to `index`, including configuration entries, are applied.
  /// Returns the new configuration if it changed (valid until the next call), otherwise null.
  const conf_state* applied(log_index index);

  // --- output

  [[nodiscard]] bool has_output() const noexcept;
  /// Clears `out` and moves the pending output into it. The driver must then process all of it.
  void take_output(output& out);

  // --- cheap accessors

  [[nodiscard]] node_id id() const noexcept { return config_.id; }
  [[nodiscard]] raft::role role() const noexcept { return role_; }
  [[nodiscard]] bool is_leader() const noexcept { return role_ == raft::role::leader; }
  [[nodiscard]] node_id lead() const noexcept { return lead_; }
  [[nodiscard]] blixard::term current_term() const noexcept { return term_; }
  [[nodiscard]] log_index commit() const noexcept { return commit_; }
  [[nodiscard]] log_index applied() const noexcept { return applied_; }
  /// Returns the size of the entries that are in memory but not yet durable on this node
  /// (config::max_unsynced_bytes).
  [[nodiscard]] std::uint64_t unsynced_bytes() const noexcept { return gate_.unsynced_bytes(); }
  [[nodiscard]] const conf_state& configuration() const noexcept { return tracker_.conf(); }
  /// Returns true if this node lost acknowledged entries and a leader has not yet replaced them
  /// (config::repair). A recovering node grants no vote, does not campaign and does not count
  /// toward a commit. output::repaired signals the end of recovery.
  [[nodiscard]] bool recovering() const noexcept { return repair_ != 0; }
  /// Returns true if this node started from a disk that was restored from an older backup or
  /// snapshot. Stays true after recovery.
  [[nodiscard]] bool was_restored() const noexcept { return static_cast<bool>(floor_); }
  /// Returns true if a leader lacks entries that this node has committed. That happens when the
  /// voters were restored from backups and this node was not. This node can then never follow a
  /// leader again.
  [[nodiscard]] bool has_diverged() const noexcept { return diverged_; }
  /// Returns true if this node is recovering, has no leader, and no leader can be elected: too many
  /// voters have reported that they are recovering too, and not all of them are restored nodes. The
  /// result can become false again, so act on it only after it has been true for a while.
  [[nodiscard]] bool beyond_repair() const;
  /// Returns true if this node votes and stores entry terms, but no data.
  [[nodiscard]] bool is_witness() const noexcept { return tracker_.conf().is_witness(config_.id); }
  /// Returns the duration for which this node's responses promise not to vote for another candidate
  /// (config::promise_ticks).
  [[nodiscard]] std::uint64_t promise_us() const noexcept;
  /// Returns the in-memory log, for tests, tools and the driver's bookkeeping.
  [[nodiscard]] const entry_log& log() const noexcept { return log_; }
  /// Overrides the current election timeout until the next reset draws a new one.
  void set_election_timeout(std::uint32_t ticks) noexcept { election_timeout_ = ticks; }

  /// Returns a full status report for display and tests. Allocates.
  [[nodiscard]] raft::status status() const;

 private:
  // A read that is waiting for a quorum to acknowledge a heartbeat round.
  struct waiting_read {
    std::uint64_t round = 0;  // acknowledgements of this round or a later one confirm it
    node_id from;             // this node, or the follower that forwarded the read
    std::uint64_t context = 0;
    std::uint64_t nonce = 0;
    log_index index;
  };
  struct forwarded_read {
    std::uint64_t context = 0;
    std::uint64_t nonce = 0;
  };
  struct vote_record {
    node_id from;
    bool granted = false;
  };
  // The disk condition that a peer reported.
  struct disk_report {
    node_id from;
    bool damaged = false;
    bool copy = false;
  };
  // In lease mode, records when a round was sent. The promises in the responses to that round count
  // from this tick.
  struct sent_round {
    std::uint64_t round = 0;
    std::uint64_t at = 0;
  };

  // The purpose of an append: to carry entries, to check whether earlier entries arrived, or only
  // to announce the commit index (which needs no response).
  enum class append_purpose : std::uint8_t { entries, ping, notice };

  // core.cpp: startup, time, dispatch
  void load(const disk_state& disk, log_index applied);
  [[nodiscard]] bool has_active_quorum() const;
  void tick_leader();
  [[nodiscard]] bool reconcile_term(const message& m);
  void respond_to_stale_term(const message& m);
  tl::expected<void, refusal> dispatch(message& m);
  tl::expected<void, refusal> dispatch_response(const message& m);
  message& send(message_type type, node_id to);

  // core_election.cpp
  [[nodiscard]] std::uint32_t draw_timeout();
  void learn_commit_from_log();
  [[nodiscard]] bool may_campaign() const;
  [[nodiscard]] bool is_waiting_for_disk() const noexcept;
  [[nodiscard]] bool defers_campaign() const noexcept;
  void allow_time_for_syncs() noexcept;
  [[nodiscard]] bool uses_leases() const noexcept {
    return config_.reads == read_mode::lease && config_.check_quorum;
  }
  /// Returns for how many ticks this node promises not to vote after a message from a leader.
  [[nodiscard]] std::uint32_t promise_ticks() const noexcept;
  [[nodiscard]] bool in_lease() const noexcept;
  [[nodiscard]] blixard::term next_term() const;
  void start_prevote();
  void start_election(bool force);
  void request_votes(message_type type, bool force, persist_seq after);
  [[nodiscard]] vote_result vote_of(node_id id) const;
  void record_vote(node_id from, bool granted);
  void on_vote_request(const message& m);
  void report_committed_change(const message& m);
  void on_vote_response(const message& m);
  void learn_commit(const message& m);
  void on_timeout_now();
  void enter_term(blixard::term t);
  void clear_leadership();
  void become_follower(blixard::term t, node_id lead);
  void become_leader();
  void accept_leader(node_id lead);
  tl::expected<void, refusal> start_transfer(node_id target);
  void finish_transfer_if_caught_up(const progress& p);
  void yield_to_better_rank();
  void yield_to_faster_disk();

  // core_repair.cpp
  void learn_repair_target(const message& m);
  [[nodiscard]] log_index last_trusted_index() const noexcept;
  void finish_repair();
  [[nodiscard]] conf_state newest_known_conf() const;
  void poll_for_damage();
  void record_disk_report(const message& m);
  void track_repair(progress& p, std::uint64_t repair);
  void echo_repair(const progress& p, message& m) const;

  // core_restored_disk.cpp
  [[nodiscard]] bool is_restored() const noexcept { return repair_ != 0 && floor_; }
  [[nodiscard]] bool restored_may_vote() const noexcept {
    return is_restored() && now_ >= restored_vote_at_;
  }
  void wait_for_intact_members() noexcept;
  [[nodiscard]] blixard::term next_term_after_restore() const;
  [[nodiscard]] std::vector<node_id> all_known_voters() const;
  [[nodiscard]] vote_result tally_restored_votes() const;
  [[nodiscard]] bool may_vote_as_restored(const message& m) noexcept;
  void note_restored_vote() noexcept;
  [[nodiscard]] bool conflicts_with_committed(const message& m) const;

  // core_replication.cpp
  tl::expected<log_index, refusal> may_append(std::size_t bytes) const;
  void append(entry&& e);
  log_index append_own(entry_kind kind, slice data);
  void on_forwarded_proposals(message& m);
  tl::expected<void, refusal> on_append(message& m);
  log_index store_entries(message& m);
  void acknowledge_match(node_id leader, log_index index);
  void retract_acknowledgements(log_index first);
  void acknowledge(node_id to, log_index match);
  void on_heartbeat(const message& m);
  void on_snapshot(const message& m);
  void install(const std::shared_ptr<const snapshot>& snap);
  void on_append_response(const message& m);
  void on_accepted(progress& p, const message& m);
  void on_heartbeat_response(const message& m);
  void commit_to(log_index index);
  void maybe_commit();
  void replicate();
  [[nodiscard]] bool can_defer_learner(const progress& p) const;
  void replicate_to(progress& p);
  [[nodiscard]] inflights::moment moment() const noexcept { return {now_, clock_us_}; }
  [[nodiscard]] log_index sendable_to(const progress& p) const;
  [[nodiscard]] static std::uint64_t strip_entry_data(std::vector<entry>& entries);
  std::uint64_t send_append(progress& p, append_purpose what);
  void send_snapshot(progress& p);

  // core_read.cpp
  [[nodiscard]] bool lease_valid() const;
  void forget_read(std::uint64_t context);
  void admit_read(const waiting_read& read);
  void answer_read(const waiting_read& read, bool by_lease);
  void extend_lease(progress& p, std::uint64_t since, std::uint64_t promise_us) const noexcept;
  void extend_lease(progress& p, inflights::arrival sent, std::uint64_t promise_us) const noexcept;
  void answer_confirmed_reads();
  void send_heartbeats(bool to_learners);
  void on_round_acknowledged(progress& p, const message& m);
  void on_read_request(const message& m);
  [[nodiscard]] std::vector<forwarded_read>::const_iterator find_forwarded_read(
      const message& m) const;
  [[nodiscard]] bool is_unsolicited(const message& m) const;
  void on_read_response(const message& m);

  // core_conf.cpp
  [[nodiscard]] bool conf_change_allowed(const conf_change& change) const;
  [[nodiscard]] bool keeps_data_voter(const conf_state& next) const;
  [[nodiscard]] log_index data_limit() const;
  log_index append_conf(const conf_change& change, slice encoded);
  bool apply_conf_entry(log_index index);
  void use_conf(conf_state conf);
  void after_conf_applied(log_index change);
  void maybe_auto_leave();
  void step_down_if_removal_known();

  // core_output.cpp
  [[nodiscard]] log_index committable() const noexcept;
  void take_writes(output& out);
  void take_committed(output& out);
  void take_changes(output& out);
  [[nodiscard]] std::vector<entry> spare_entries();
  void recycle(output& out);
  [[nodiscard]] hard_state hard() const noexcept { return {term_, vote_, commit_, floor_}; }
  [[nodiscard]] bool committed_in_term() const noexcept {
    return is_leader() && commit_ >= term_start_;
  }

  config config_;
  entry_log log_;
  raft::tracker tracker_;
  persist_gate gate_;
  std::uint64_t random_;  // state of the random number generator for election timeouts

  blixard::term term_;
  node_id vote_;
  log_index commit_;
  blixard::term floor_;
  log_index applied_;            // as reported by the driver
  log_index last_output_index_;  // last index that was output to be applied

  raft::role role_ = raft::role::follower;
  node_id lead_;
  std::uint64_t now_ = 1;       // ticks since the start; 0 means never
  std::uint64_t clock_us_ = 0;  // from set_clock_us(); 0 if the driver never called it
  // This node grants no vote before this tick, because a leader's lease may depend on it.
  std::uint64_t promised_until_ = 0;
  std::uint32_t election_elapsed_ = 0;
  std::uint32_t heartbeat_elapsed_ = 0;
  std::uint32_t election_timeout_ = 0;
  disk_speed disk_speed_;
  std::vector<node_id> unfit_;
  std::uint64_t unsynced_ticks_ = 0;  // how long entries have waited without any sync ending
  std::uint64_t prevote_until_ = 0;   // the tick until which its last pre-vote excludes others
  std::uint64_t campaign_after_ = 0;  // a tick; 0 if no election has begun since the last leader
  std::uint64_t leader_seen_at_ = 0;  // the tick of the last message from a leader

  std::uint64_t repair_ = 0;                // ID of the current repair; 0 if the log is intact
  log_index matched_;                       // the log matches the current leader's up to this index
  std::optional<log_index> repair_target_;  // the repair ends when matched_ reaches this index
  std::vector<disk_report> disk_reports_;   // collected while this node is recovering
  /// Restored nodes may hold an election from this tick on. Contact with a leader or an intact
  /// candidate postpones it.
  std::uint64_t restored_vote_at_ = 0;
  bool diverged_ = false;

  std::vector<vote_record> votes_;
  /// While a candidate holds a pre-vote for the next term: its votes in the current term.
  std::vector<vote_record> open_votes_;
  /// This node's own vote counts once this write is durable; 0 if there is no vote to count.
  persist_seq self_vote_after_;

  // Leader state.
  log_index term_start_;  // index of the empty entry that starts this leader's term
  std::uint32_t ticks_without_quorum_ = 0;
  node_id transferee_;
  bool timeout_now_sent_ =
      false;           // a transferee may force an election, so the lease is void for this term
  log_index removal_;  // index of the applied change that removed this node; 0 if none
  std::uint64_t uncommitted_bytes_ = 0;
  bool replicate_wanted_ = false;
  /// True if learners are due to receive the entries appended since their last batch.
  bool learners_due_ = false;
  std::shared_ptr<const snapshot> latest_snapshot_;

  std::uint64_t round_ = 0;    // the newest read round; never reused
  bool round_wanted_ = false;  // a read or a removal is waiting for the round after `round_`
  ring<waiting_read> reads_;   // sorted by round
  std::vector<waiting_read> early_reads_;  // received before the first commit of the term
  ring<sent_round> sent_rounds_;
  std::vector<forwarded_read> forwarded_reads_;
  std::uint64_t next_nonce_;
  std::uint64_t newest_context_ = 0;

  // Pending data for the next output.
  std::vector<message> messages_;
  std::vector<read_state> answered_reads_;
  std::shared_ptr<const snapshot> installed_;
  bool conf_changed_ = false;
  bool repaired_ = false;
  hard_state taken_hard_;
  soft_state taken_soft_;
  std::vector<std::vector<entry>> spares_;  // empty entry lists of sent messages, kept for reuse
};

/// Checks that a core can be constructed from these arguments. Use it to validate external input.
[[nodiscard]] tl::expected<void, std::string> check_start(
    const config& conf, const disk_state& disk, log_index applied,
    const std::shared_ptr<const snapshot>& latest = nullptr);

}  // namespace blixard::raft
