// How large the log is, in memory and on the disk, and what follows from it: when a snapshot is
// due, and what of the log stays for whoever is behind. Pure; beside the core.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <span>

#include "messages/entry.hpp"
#include "messages/limits.hpp"
#include "runtime/consensus/raft/types.hpp"

namespace blixard::raft {

/// Where in the log how many bytes are: marks some entries apart, so that it costs nothing per
/// entry.
class log_meter {
 public:
  /// A mark stands every so many entries, or bytes where that is less.
  explicit log_meter(std::uint64_t mark_entries = 256, std::uint64_t mark_bytes = limits::MiB)
      : mark_entries_(mark_entries), mark_bytes_(mark_bytes) {}
  /// Entries arrive in order; one that takes the place of another one is counted in addition until
  /// the next compaction, which errs on the safe side.
  void appended(log_index index, std::uint64_t bytes);
  /// The lowest index from which on the log has at most `bytes`.
  [[nodiscard]] log_index reach(std::uint64_t bytes) const noexcept;
  /// Forgets what lies below `first`.
  void compacted(log_index first);

 private:
  struct mark {
    log_index index;
    std::uint64_t before = 0;  // bytes of all entries before it
  };
  std::uint64_t mark_entries_;
  std::uint64_t mark_bytes_;
  std::deque<mark> marks_;
  std::uint64_t total_ = 0;
};

/// What the payloads of a log keep in memory. A payload is a slice, and the buffer stays whole as
/// long as one slice of it does, whatever else was read into it. So a buffer counts in full with
/// its first payload, and the others that follow in it count nothing, also when payloads with a
/// buffer of their own came in between.
class payload_meter {
 public:
  /// Of payloads in the order in which they arrive. A shared buffer that comes again after another
  /// one, or that is filled from its beginning again, counts again, which errs on the safe side.
  [[nodiscard]] std::uint64_t added_by(const slice& payload) noexcept;

 private:
  const buffer* last_ = nullptr;  // compared only
  const std::byte* end_ = nullptr;
};

/// When a snapshot is due for the sake of the log behind the newest one, which the disk keeps and a
/// restart reads: when that log is as large as the state. So a disk holds a few times the state,
/// and snapshots at most double what is written, however large entries are.
class log_growth {
 public:
  /// For small states the log may grow to `least_bytes`.
  log_growth(std::uint64_t least_bytes, std::uint64_t state_bytes) noexcept
      : least_bytes_(least_bytes), state_bytes_(state_bytes) {}

  /// The state machine gets entries that take so many bytes of log.
  void add(std::uint64_t bytes) noexcept { total_ += bytes; }
  [[nodiscard]] bool is_too_much() const noexcept {
    return total_ - covered_ >= std::max(least_bytes_, state_bytes_);
  }
  /// Everything up to now is being put into a snapshot.
  void snapshot_begins() noexcept { begun_ = total_; }
  /// It is there.
  void snapshot_ends(std::uint64_t state_bytes) noexcept {
    covered_ = begun_;
    state_bytes_ = state_bytes;
  }
  /// It could not be stored: the next attempt waits for as much again.
  void snapshot_failed() noexcept { covered_ = begun_; }

 private:
  std::uint64_t least_bytes_;
  std::uint64_t state_bytes_;  // of the newest snapshot, raw
  std::uint64_t total_ = 0;
  std::uint64_t begun_ = 0;
  std::uint64_t covered_ = 0;
};

/// How much of the log stays behind a new snapshot, in entries.
struct log_retention {
  std::uint64_t always = 0;  // who is a little late needs no snapshot
  std::uint64_t most = 0;    // for members that are being brought up
};
/// The first entry to keep when a snapshot at `taken` is there. A member that answers and is
/// behind, or that gets a snapshot, finds what it needs next, so that it does not need another
/// snapshot right after this one; but never more than `keep.most` entries.
[[nodiscard]] log_index first_to_keep(log_index taken, std::span<const peer_status> peers,
                                      const log_retention& keep) noexcept;

/// What a node keeps of its log in memory, snapshot or not.
struct log_limits {
  log_retention keep;            // behind a new snapshot
  std::uint64_t most_bytes = 0;  // whoever waits
  std::uint64_t least_bytes = 0;
};
/// Of the node whose log it is.
struct log_info {
  node_id self;
  log_index applied;                 // by its state machine
  log_index sendable;                // the newest snapshot that its core has
  std::uint64_t snapshot_bytes = 0;  // of that one
};
/// Where the log may begin, and what that makes necessary.
struct shortened_log {
  log_index first;
  bool snapshot_needed = false;  // by somebody who answers; there is none that fits
};
/// The log in memory is for members that are late; a restart reads the one on the disk. So memory
/// does not have to wait for a snapshot: it keeps what members that answer still need, and for
/// those that may come back as many bytes as a snapshot would send them. Who needs more than that
/// gets a snapshot, which is taken then.
[[nodiscard]] shortened_log shorten(const status& s, const log_meter& bytes, const log_info& own,
                                    const log_limits& limits);

}  // namespace blixard::raft
