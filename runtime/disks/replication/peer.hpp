// The relay's state for one remote replica: its connection, its stamp and its dirty ranges. A range
// passes through these sets:
//
//   unknown ──compared──► missed ──a round begins──► todo ──copied──► unsynced ──a sync──► equal
//                           ▲                                            │    ▲
//                           └─────────── the replica is lost ────────────┘    └── the guest writes
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "runtime/disks/replication/range_set.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::replication {

/// Returns the stamp::basis of a remote replica whose writer has applied decision `generation`.
[[nodiscard]] constexpr std::uint64_t basis_of(std::uint64_t generation) noexcept {
  return 2 * generation;
}

using clock_ms = std::uint64_t;

struct backlog {
  explicit backlog(std::uint64_t ranges)
      : unknown(ranges),
        unread(ranges),
        disputed(ranges),
        missed(ranges),
        todo(ranges),
        unsynced(ranges),
        syncing(ranges),
        read_by_guest(ranges) {}

  /// Any range may differ, until the change maps have been asked which ones are `unknown`.
  bool may_differ_anywhere = true;
  range_set unknown;   // may differ; must be compared
  range_set unread;    // dirty; must be read locally before the replica becomes inconsistent
  range_set disputed;  // the replica saves its version before it is overwritten
  range_set missed;    // dirty; must be copied in a later round
  range_set todo;      // must be copied in the current round
  range_set unsynced;  // sent, but a power failure could lose them
  /// Sent, and covered by the sync in progress. During a round: guest writes that no sync covers.
  range_set syncing;
  /// With peer::may_lack_last_writes: the guest may rely on local data that the replica lacks.
  range_set read_by_guest;

  [[nodiscard]] bool needs_comparison() const noexcept {
    return may_differ_anywhere || !unknown.empty() || !unread.empty();
  }
  /// Returns the ranges that are left to compare, or else to copy.
  [[nodiscard]] std::uint64_t left() const noexcept {
    return unknown.empty() ? missed.count() + todo.count() : unknown.count();
  }
  /// Marks every range that is not known to be durable on the replica as dirty.
  void lost() noexcept;
  void count_syncing_as_unsynced() noexcept {
    unsynced.insert(syncing);
    syncing.clear();
  }
  /// Records that the whole replica is identical and synced.
  void mark_in_sync() noexcept;
};

/// A request for an asynchronous replica, which may arrive after the guest's acknowledgement.
struct late_op {
  range_run ranges;       // empty for a flush
  clock_ms acked_ms = 0;  // when it was acknowledged; 0: the guest is still waiting
  bool arrived = false;
};

/// What a resynchronisation has found in the local replica.
struct resync_flaws : source_flaws {
  std::vector<std::uint64_t> postponed;  // the damage that becomes dirty if its repair fails
};

/// The flushes on one connection to a synchronous replica. Each is named by the last write that was
/// sent before it, and 0 means none.
struct flushes {
  std::uint64_t sent = 0;
  std::uint64_t done = 0;
  std::uint64_t syncing = 0;  // the one that covers backlog::syncing
};

struct peer {
  peer(const replica& c, std::uint64_t disk_ranges)
      : node(c.node), placed(c.placed), ranges(disk_ranges) {}

  node_id node;
  std::uint64_t placed;
  replica_status::mode status = replica_status::mode::out_of_date;
  std::string why;

  // The connection
  bool connected = false;
  bool dialling = false;
  std::string address;                 // at which it was dialled
  clock_ms moves_ms = 0;               // when to reconnect at another address; 0: it has none
  std::uint32_t outstanding = 0;       // replies and jobs that are pending
  bool awaits_repair = false;          // one of those is a repair
  std::uint64_t last_activity_ms = 0;  // last data received, or first pending request if later
  std::uint32_t failures = 0;          // consecutive failures
  std::uint64_t retry_ms = 0;          // earliest time to dial again
  std::string failure;                 // why it has failed since its last progress, if it has

  // The replica's files
  std::optional<stamp> known_stamp;  // its stamp, as last reported or written
  stamp requested_stamp;             // the stamp that it was last asked to write
  backlog ranges;
  copy_window window;
  std::uint64_t differs = 0;  // ranges found to differ in a complete replica
  flushes flush;

  // True if its file has every acknowledged write outside the dirty ranges, so that it can stand in
  // for an unreadable local range even while it is out of date.
  bool has_old_writes = false;
  // Until it first connects: the stamp that would prove this; 0: none would.
  std::uint64_t has_old_writes_with = 0;
  // True from a crash until it is mirroring: it may differ in writes that were not acknowledged.
  bool may_lack_last_writes = false;
  bool is_overruled = false;  // the user's repair overwrites it
  /// It has replaced an unreadable local block, which the cluster must know before a vote.
  bool is_unreported_source = false;
  resync_flaws flaws;
  /// The next part of the stored checksums that it is to get, if any.
  std::optional<std::uint64_t> checksums_part;

  // Asynchronous replication. first_late is the number of the oldest pending request.
  std::deque<late_op> late;
  std::uint32_t first_late = 0;
  std::uint64_t late_ranges = 0;
  clock_ms late_progress_ms = 0;            // when the queue last made progress
  std::optional<std::uint32_t> late_flush;  // the flush that covers ranges.syncing
  /// Ops whose acknowledgement is delayed, each with its number in `late`.
  std::deque<std::pair<std::uint32_t, std::uint32_t>> delayed;

  // True if the replica has synced since it connected. A comparison needs that, because it reads
  // the page cache, which a power failure would lose.
  bool is_synced = false;

  // True if the replica was added, or came back with a different file, while the guest was running.
  // Writes that the relay had already acknowledged could reach the local file after the comparison
  // has read it, so the guest must be paused once first.
  bool needs_pause = false;

  // Changes between in sync and out of date
  std::uint64_t out_ms = 0;  // while held: when to propose "out"
  std::optional<std::uint64_t>
      in_sync_proposed_at;               // the generation at which "in sync" was proposed
  std::uint64_t mirroring_since_ms = 0;  // when mirroring began
  progress_meter progress;               // of the comparison, and then of the copying
  std::string discarded_map;             // why the comparison covers everything
};

/// Returns the progress of the replica's resynchronisation, in percent.
[[nodiscard]] inline std::uint32_t percent_of(const peer& p) noexcept {
  if (p.status != replica_status::mode::out_of_date) return 0;
  return p.progress.percent_at(p.ranges.left());
}

}  // namespace blixard::replication
