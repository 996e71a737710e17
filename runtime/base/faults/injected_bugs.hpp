// Injected bugs: deliberate errors that can be switched on to prove that the simulation detects
// them (see tests/sim/README.md).
//
// Each bug is an extra condition at the place that implements a rule:
//
//   if (log_.term_at(index) != term_ && !injected(bug::old_term_committed)) return;
//
// In the product, injected() is false at compile time and the condition is optimised away. The
// simulator for injected bugs compiles the same sources again with BLIXARD_INJECTED_BUGS, and
// enables one bug at a time. The comment on each enumerator describes the incorrect behaviour.
#pragma once

#include <cstdint>

namespace blixard {

enum class bug : std::uint8_t {
  none,

  // --- Elections
  /// A candidate requests votes before its term, vote and log are durable.
  vote_request_not_gated,
  /// A voter sends its vote before the vote is durable.
  vote_not_gated,
  /// A voter forgets that it has already voted in this term.
  two_votes_per_term,
  /// A voter grants its vote even if the candidate's log is not up to date.
  election_restriction,
  /// A node adopts a higher term without persisting it.
  term_not_persisted,
  /// A node that has lost acknowledged entries still grants votes.
  damaged_node_votes,
  /// A node campaigns although it has not applied a committed configuration change.
  campaign_guard,
  /// In a joint configuration, one of the two majorities is enough to elect a leader.
  vote_by_one_side,

  // --- Replication
  /// A leader commits an entry from an earlier term by counting its replicas.
  old_term_committed,
  /// In a joint configuration, one of the two majorities is enough to commit entries and confirm
  /// reads.
  commit_by_one_side,
  /// A leader counts its own log towards the quorum before it is durable.
  own_log_not_gated,
  /// A heartbeat carries the leader's commit index even if the follower's log does not match that
  /// far.
  heartbeat_commit,
  /// A stale append truncates the matching entries that follow it.
  stale_append_truncates,
  /// A completed write marks entries as durable although they have been replaced in the meantime.
  persist_aba,

  // --- Configuration
  /// A configuration change is accepted before the previous one has been applied.
  change_while_pending,

  // --- Reads
  /// A leader serves reads without confirming its leadership with a quorum.
  read_without_quorum,
  /// A new leader confirms reads before it has committed an entry in its term.
  read_before_commit,
  /// A response to an older read round counts as confirming the newest round.
  read_by_old_answers,
  /// A leader relies on its read lease for the full duration, ignoring clock drift.
  lease_without_drift,
  /// A leader still relies on its read lease after it has started a leadership transfer.
  lease_after_transfer,

  // --- Disk
  /// A write is reported as durable before it is synced.
  ack_before_sync,
  /// The term and vote are written but not synced.
  vote_not_synced,
  /// The directory is not synced after a snapshot file gets its name.
  snapshot_without_dir_sync,
  /// After a failed write to a new log segment, the log continues in the previous segment.
  refused_segment_forgotten,

  // --- State machine
  /// Two committed entries are occasionally applied in the wrong order.
  reorder_applied,
  /// A read is evaluated before the puts that were answered at their commit are applied.
  read_misses_answered_puts,
  /// The first entry that is committed while a snapshot loads is skipped.
  skip_after_install,
  /// Snapshots omit the stored responses that deduplicate client retries.
  sessions_lost,
  /// A snapshot includes one more entry than its index states, so a restart applies that entry
  /// twice.
  applied_twice,
  /// A new leader assumes that no node holds a lease.
  leases_forgotten,
  /// The leader treats the longer lease of a briefly stopped node as a normal lease.
  long_lease_forgotten,
  /// After the lease setting was lowered, a restarting node does not report that it may still hold
  /// a longer lease.
  lowered_lease_forgotten,
  /// A node counts its lease from when the grant arrived, instead of from when it sent the request.
  lease_from_arrival,
  /// A node is granted leases after the leader has proposed to declare it down.
  condemned_gets_lease,
  /// A node registers with an empty disk while its previous incarnation still holds a lease.
  other_disk_takes_over,
  /// A node requests a lease while it still runs VMs that may have been assigned to another node.
  lease_despite_unknown_vms,
  /// When a VM returns to a node, the node mistakes it for the VM's earlier run there.
  stay_keeps_its_number,
  /// Pending VMs are placed in the order of their ids, ignoring their priority.
  placed_by_id,
  /// A VM that is placed in a placement forecast does not use up capacity on its node.
  capacity_given_twice,
  /// A drain completes when its node is empty, even if the migrated VMs are not running yet.
  drain_ends_early,
  /// A drain migrates all VMs in parallel, ignoring the limit.
  drain_without_bound,
  /// The leader never repeats its request to migrate a VM during a drain.
  drain_asks_once,
  /// A forecast counts the voters that answer the leader, whatever the paths between them.
  forecast_ignores_paths,

  // --- Snapshot transfer
  /// A chunk of a different snapshot is added to the snapshot being received.
  chunk_of_another,
  /// A chunk is appended to the received data regardless of its offset.
  chunk_behind_a_gap,
  /// After a restart, a partly received snapshot is used without verifying its checksums.
  incoming_unchecked,
  /// Chunks are rejected if the leader that sends them is not in the receiver's configuration.
  leader_unknown,

  // --- Empty disks, copied data directories and repair
  /// A member that restarts with an empty disk does not persist that it needs repair.
  repair_forgotten,
  /// An append that was sent before the restart sets the index at which the repair is complete.
  repair_by_old_append,
  /// A node does not notice that its data directory is an older copy.
  copy_is_original,
  /// A majority of nodes with copied data directories elects a leader, as if they had the
  /// originals.
  majority_of_copies,

  // --- Witnesses
  /// An acknowledgement from a witness counts as if the witness stored the data.
  witness_has_data,
  /// A witness campaigns to become the leader.
  witness_leads,

  // --- The member code around the Raft core
  /// Messages are sent before the state they depend on is durable.
  gate_ignored,
  /// The term and vote are written only when there are also entries to write.
  hard_state_not_written,
  /// A client's write is acknowledged when it is appended, before it is committed.
  ack_before_commit,
  /// When leadership is lost, pending writes are reported as not applied, although their outcome is
  /// unknown.
  fail_when_unknown,
  /// The leader grants node leases without confirming its leadership with a quorum.
  lease_without_quorum,
  /// The leader waits for a node's lease to expire without a safety margin.
  lease_without_margin,
  /// The leader promotes all learners to voters, ignoring the desired number of voters.
  everybody_votes,
  /// A node exits as soon as a single peer reports that it was removed.
  removal_reported_by_one,

  // --- VM disks
  /// A VM is placed on any node, regardless of where its disk is.
  disk_binds_nobody,
  /// A disk that the user has given up keeps its id, so the old file is mistaken for the new disk.
  lost_disk_comes_back,
  /// A node cannot detect that a VM's saved memory has been discarded.
  discard_keeps_memory,
  /// Deadlines stay where they are when the cluster's time jumps.
  expires_by_calendar,
  /// A command keeps the time of the node that has received it.
  stamped_by_proposer,
  /// The leader takes its own clock for the majority's.
  leader_trusts_its_clock,
  /// A schedule waits for a time that was computed before the clock was set back.
  schedule_never_rewinds,
  /// A leader hands over because of its clock, although the next one's is no better.
  hands_over_to_any_clock,
  /// A VM is deleted because of a TTL that has since been changed.
  old_limit_counts,
  /// A VM's files are removed although the VM is in the trash.
  trash_keeps_nothing,
  /// A VM stays in the trash after its files have been removed.
  trash_outlives_files,
};
inline constexpr int bug_count = static_cast<int>(bug::trash_outlives_files) + 1;

#ifdef BLIXARD_INJECTED_BUGS
inline constexpr bool bugs_can_be_injected = true;
/// Set by inject() before a run. The simulator is single-threaded.
inline bug active_bug = bug::none;
inline void inject(bug b) noexcept { active_bug = b; }
[[nodiscard]] inline bool injected(bug b) noexcept { return b == active_bug; }
#else
inline constexpr bool bugs_can_be_injected = false;
inline void inject(bug) noexcept {}
[[nodiscard]] constexpr bool injected(bug) noexcept { return false; }
#endif

}  // namespace blixard
