// Injected bugs in disk replication (runtime/disks/replication and runtime/state/core/replicas.hpp)
// and live migration, used by tests/sim/disks. injected_bugs.hpp explains the mechanism.
#pragma once

#include <cstdint>

#include "runtime/base/faults/injected_bugs.hpp"

namespace blixard {

enum class replication_bug : std::uint8_t {
  none,

  // --- Losing a replica
  /// Writes continue before the cluster has marked the lost replica as out of date.
  lost_is_out,
  /// Writes continue as soon as "out of date" is proposed, before it is committed.
  proposed_is_decided,
  /// Writes continue without a replica although a pending proposal may still mark it as in sync.
  in_sync_proposal_is_void,
  /// Writes that the replica acknowledged but did not sync are assumed to be stored.
  unsynced_forgotten,
  /// Writes that the replica did not acknowledge are assumed to be stored.
  unanswered_forgotten,
  /// A flush is assumed to cover the writes that were sent after it.
  flush_covers_later_writes,
  /// The guest's flush shares one that was sent before an acknowledged write.
  flush_shared_too_early,
  /// The relay waits forever for a replica that does not respond.
  silence_ignored,
  /// A write to a lagging replica does not wait for the preceding flush.
  late_out_of_order,
  /// The guest keeps writing regardless of how far a replica lags.
  late_without_end,
  /// A shutdown counts as clean before a lagging replica has received all writes.
  late_is_closed,

  // --- Resynchronisation
  /// A replica whose stamp differs from the expected one is resynchronised without a full
  /// comparison.
  claim_believed,
  /// A new guard assumes that an out-of-date replica is identical, and skips the comparison.
  compare_skipped,
  /// Data that a replica has cached but not synced counts as identical.
  compared_in_cache,
  /// A new replica is compared while earlier writes to the local file are still in flight.
  compared_at_once,
  /// Ranges are copied before the cluster has recorded that the replica mixes old and new data.
  rewrite_undecided,
  /// A resynchronisation round starts while guest writes are in flight.
  no_pause,
  /// Ranges that the guest writes during a round are forgotten when the round ends.
  remembered_too_late,
  /// The relay tries to pause the guest while the guest's writes are blocked.
  pause_while_held,
  /// The guest is never throttled, so it can write faster than the replica is resynchronised.
  never_slower,
  /// A write is sent to a replica while a copy of its ranges, which may be older, is in flight.
  write_overtakes_copy,
  /// A range is copied although a write that is not marked dirty may not have reached the file.
  copy_overtakes_write,
  /// A write that was sent during a resynchronisation counts as durable.
  forwarded_is_synced,

  // --- Change maps
  /// A region is written before its intent is durable.
  written_before_intent,
  /// A checkpoint clears the intents of writes that began while it was saved.
  intents_cleared_early,
  /// After a crash, the regions with an intent do not count as changed.
  intents_ignored,
  /// A replica that is being resynchronised gets a mark.
  marked_out_of_date,

  // --- Starting and stopping
  /// The guest starts before the cluster has recorded that its disks are open.
  begins_undecided,
  /// The guest starts although the cluster has recorded that another guard opened the disks.
  any_opener,
  /// The guest starts even if the stamp shows that the local file is older than expected.
  old_file_starts,
  /// After a cluster recovery, a VM starts from any replica without looking for a newer one.
  first_is_newest,
  /// Every shutdown counts as clean, even if the guest was killed.
  killed_is_closed,
  /// Changes are committed without writing new stamps first.
  not_stamped,
  /// The disks are closed for a disk hot-plug while the guest is still writing.
  rests_while_it_runs,

  // --- Verifying replicas
  /// A mismatch that is seen while the guest is writing counts as a real difference.
  verified_while_it_runs,
  /// A mismatch counts as a real difference although a lagging replica has writes outstanding.
  verified_while_late,
  /// Differences are overwritten although no repair was requested.
  verify_repairs,

  // --- Failing drives
  /// A guest starts from a file that has lost its end.
  shortened_starts,
  /// The VM fails over before its guest has been killed.
  fails_over_while_it_runs,
  /// The VM fails over before a lagging replica has received all writes.
  fails_over_while_late,
  /// The guest gets the errors of its drive although another replica is in sync.
  never_fails_over,
  /// Writes are acknowledged without the local replica before the cluster has recorded that.
  diskless_undecided,
  /// The other replicas keep a lower basis than the one on the failed drive.
  basis_on_dead_drive,
  /// An unreadable range is rewritten from a replica that has missed writes to it.
  repairs_from_stale,
  /// A range is repaired while the guest writes.
  repairs_while_it_runs,
  /// A resynchronisation overwrites a reported difference without saving it.
  differences_forgotten,
  /// A replica in an unavailable pool counts as usable.
  pool_ignored,
  /// A replica whose resynchronisation keeps failing is never replaced.
  failing_is_kept,

  // --- Repair and rescue
  /// A complete replica is marked as inconsistent before its source has been read.
  spoils_before_reading,
  /// A copy does not check its source against the stored checksums.
  copies_unchecked,
  /// After a crash, a block that matches its checksum is overwritten without being saved.
  doubts_not_saved,
  /// A repair ignores which replica an earlier verification has found damaged.
  verdict_ignored,
  /// A repair copies one replica over two that agree.
  majority_ignored,
  /// Two replicas form a majority although one has got the block from the other.
  related_replicas_vote,
  /// A replica is deleted before the others have been read.
  dropped_unread,
  /// --accept-loss replaces all disks of a VM that has lost one.
  healthy_disks_reset,
  /// A disk counts as lost only if its nodes are down.
  lost_drive_ignored,
  /// A copy that was given up keeps its disk's id, and a new replica overwrites it.
  kept_copy_overwritten,
  /// A rollback deletes the old disks before the snapshot has been read.
  deleted_before_rollback,

  // --- Cluster state
  /// A change is accepted regardless of the generation that it refers to.
  any_generation,
  /// A start after an unclean shutdown leaves the other replicas marked as in sync.
  open_keeps_replicas,
  /// A stamp for a change that was never committed makes a file look as new as a committed one.
  stamps_compete,
  /// Replacing a replica does not advance the generation, so proposals about the old replica apply
  /// to the new one.
  place_keeps_generation,

  // --- Live migration
  /// The handover happens before QEMU has reported that all memory is transferred.
  handed_over_early,
  /// The handover happens before the disks are closed.
  handed_over_open,
  /// The disks are closed while QEMU may still resume the guest by itself.
  closed_while_it_may_run,
  /// The VM is handed over to a node whose replica is out of date.
  handed_to_old_replica,
  /// A handover is accepted even if it belongs to an earlier attempt.
  handed_over_late,
  /// The source resumes the guest while its handover proposal can still be applied.
  source_resumes_early,
  /// The source resumes the guest although the VM has run on another node in the meantime.
  source_of_another_stay,
  /// The source keeps its file locks, so the target cannot write to the source's replica.
  source_keeps_locks,
  /// The target resumes the guest before its disks are open.
  resumes_unopened,
  /// The target resumes from the migrated memory although the VM arrived by a cold migration or a
  /// failover.
  any_memory_resumes,
  /// A busy guest is paused for the rest of its memory although it has a downtime limit.
  pauses_despite_limit,
  /// QEMU's pause for the last pass may last longer than the downtime limit.
  last_pass_unbounded,
  /// A drain's migration fails instead of exceeding the downtime limit.
  drain_gives_up,
  /// A migration fails before the guest has been throttled fully.
  gives_up_unthrottled,

  // --- Detached disks (tests/sim/detached)
  /// A new replica is marked as in sync even if the disk has changed since it was copied.
  detached_any_generation,
  /// The cluster does not record the stamp that a new replica's file must have.
  detached_unstamped,
};
inline constexpr int replication_bug_count =
    static_cast<int>(replication_bug::detached_unstamped) + 1;

#ifdef BLIXARD_INJECTED_BUGS
inline replication_bug active_replication_bug = replication_bug::none;
inline void inject(replication_bug b) noexcept { active_replication_bug = b; }
[[nodiscard]] inline bool injected(replication_bug b) noexcept {
  return b == active_replication_bug;
}
#else
inline void inject(replication_bug) noexcept {}
[[nodiscard]] constexpr bool injected(replication_bug) noexcept { return false; }
#endif

}  // namespace blixard
