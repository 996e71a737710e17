// Planted bugs: places where the code can be made wrong on purpose, to show that the simulation
// would notice (tests/sim/README.md, "Power").
//
// A place is one condition more where the rule is:
//
//   if (log_.term_at(index) != term_ && !planted(bug::old_term_committed)) return;
//
// In the product injected() is false at compile time, and nothing of it is left. The simulation of
// planted bugs compiles the same sources once more with BLIXARD_INJECTED_BUGS; there one bug at a
// time can be planted.
#pragma once

#include <cstdint>

namespace blixard {

enum class bug : std::uint8_t {
  none,
  // Elections
  vote_request_not_gated,  // a candidate asks before its term, vote and log are durable
  vote_not_gated,          // a granted vote leaves before it is durable
  two_votes_per_term,      // a voter forgets whom it voted for in this term
  election_restriction,    // votes are granted whatever the candidate's log lacks
  term_not_persisted,      // a higher term is believed and not written down
  damaged_node_votes,      // a node that lost acknowledged entries grants votes all the same
  campaign_guard,          // a node campaigns behind a committed change of the configuration
  vote_by_one_side,        // in a joint configuration one majority elects a leader
  // Replication
  old_term_committed,      // a leader commits by counting copies of an earlier term's entry
  commit_by_one_side,      // in a joint configuration one majority commits and confirms reads
  own_log_not_gated,       // a leader counts its own log before it is durable
  heartbeat_commit,        // a heartbeat carries the leader's commit, whatever the follower has
  stale_append_truncates,  // an append that ends early cuts the log behind it
  persist_aba,             // a write vouches for entries that were replaced since
  // Configuration
  change_while_pending,  // a change is accepted while another one is not applied
  // Reads
  read_without_quorum,   // a leader answers reads without asking anybody
  read_before_commit,    // a new leader confirms reads before it has committed anything
  read_by_old_answers,   // whatever question an answer is to, it confirms the newest one
  lease_without_drift,   // a lease is believed to the end, as if all clocks ran alike
  lease_after_transfer,  // a lease is believed although another one was told to campaign
  // Disk
  ack_before_sync,            // a write is reported as durable before its sync
  vote_not_synced,            // term and vote are written and not synced
  snapshot_without_dir_sync,  // a snapshot's name is not synced
  refused_segment_forgotten,  // the log goes on in front of a segment that it could not write
  // State
  reorder_applied,       // two committed entries change places now and then
  skip_after_install,    // what is committed while a snapshot is loaded begins one entry late
  sessions_lost,         // remembered answers are missing in snapshots
  applied_twice,         // a snapshot holds one entry more than it says: a restart repeats it
  leases_forgotten,      // a new leader assumes that no node leases are out
  long_lease_forgotten,  // a leader counts the lease of a node that stops for a moment as any other
  lowered_lease_forgotten,  // a node that starts does not say that it took leases of a longer
                            // setting
  lease_from_arrival,       // a node's lease counts from when the grant arrived
  condemned_gets_lease,     // a node gets leases after it was proposed to be declared down
  other_disk_takes_over,    // a node registers with an empty disk while its former life has a lease
  lease_beside_strangers,   // a node asks for a lease while what another one may run still lives
                            // here
  stay_keeps_its_number,  // a VM that comes back to a node is taken for the run that it left there
  placed_by_id,         // VMs that wait are placed in the order of their ids, whatever matters most
  room_given_twice,     // who is placed in a forecast takes no room there
  drain_ends_early,     // a drain is done when its node is empty, whether or not what left it runs
  drain_without_bound,  // a drain moves all VMs at once
  drain_asks_once,      // a leader does not ask again for the move of a VM
  // Snapshots on their way
  chunk_of_another,    // a chunk of another snapshot is put into the one that is being received
  chunk_behind_a_gap,  // a chunk is appended to what is there, wherever it belongs
  incoming_unchecked,  // what a restart finds of a snapshot is believed without its checksums
  leader_unknown,      // chunks of a leader that the configuration does not know are refused
  // Empty disks, copies and repair
  repair_forgotten,      // that an empty disk was a member's is not on it
  repair_by_old_append,  // what was sent before the restart says where a repair is complete
  copy_is_original,      // that a disk is an older copy of itself is not noticed
  majority_of_copies,    // a majority of copies elects a leader, as if they were originals
  // Witnesses
  witness_has_data,  // what a witness acknowledges counts as data
  witness_leads,     // a witness campaigns
  // What a member does around its core
  gate_ignored,            // messages leave before what they depend on is durable
  hard_state_not_written,  // term and vote are written only together with entries
  ack_before_commit,       // a write is answered when it is appended
  fail_when_unknown,       // pending writes are answered "not applied" when leadership ends
  lease_without_quorum,    // leases are granted without asking a quorum
  lease_without_margin,    // a leader waits for a lease only as long as it lasts
  everybody_votes,         // a leader makes voters of all learners, however many vote
  removal_told_by_one,     // a node believes the first one that says it was removed
  // VMs' disks
  disk_binds_nobody,     // a VM goes to any node, wherever its disk is
  lost_disk_comes_back,  // a disk that its owner gave up keeps its id, and is taken for the new one
  discard_keeps_memory,  // a node cannot tell that somebody has discarded saved memory
  expires_by_calendar,   // a leader takes its own calendar for that of who gave a VM its time
  old_limit_counts,      // a VM goes for a time limit that it does not have any more
  trash_keeps_nothing,   // the files of a VM that goes to the trash are removed all the same
  trash_outlives_files,  // a VM whose files were removed stays in the trash
};
inline constexpr int bug_count = static_cast<int>(bug::trash_outlives_files) + 1;

#ifdef BLIXARD_INJECTED_BUGS
inline constexpr bool bugs_can_be_injected = true;
/// Written by inject() before a run, by the one thread that there is.
inline bug active_bug = bug::none;
inline void inject(bug b) noexcept { active_bug = b; }
[[nodiscard]] inline bool injected(bug b) noexcept { return b == active_bug; }
#else
inline constexpr bool bugs_can_be_injected = false;
inline void inject(bug) noexcept {}
[[nodiscard]] constexpr bool injected(bug) noexcept { return false; }
#endif

}  // namespace blixard
