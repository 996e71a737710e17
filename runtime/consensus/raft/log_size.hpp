// Measures the size of the log in memory and on disk. The size determines when a snapshot is due
// and how much of the log is kept for members that lag behind. The code is pure and separate from
// the core.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <span>

#include "messages/entry.hpp"
#include "messages/limits.hpp"
#include "runtime/consensus/raft/types.hpp"

namespace blixard::raft {

/// Estimates the log's size from any index onward. It records a mark only at intervals, so the cost
/// per entry is negligible.
class log_meter {
 public:
  /// Records a mark every `mark_entries` entries or `mark_bytes` bytes, whichever comes first.
  explicit log_meter(std::uint64_t mark_entries = 256, std::uint64_t mark_bytes = limits::MiB)
      : mark_entries_(mark_entries), mark_bytes_(mark_bytes) {}
  /// Counts an entry. Entries must arrive in order. If an entry replaces another, both are counted
  /// until the next compaction, which errs on the safe side.
  void appended(log_index index, std::uint64_t bytes);
  /// Returns the lowest index from which the rest of the log has at most `bytes`.
  [[nodiscard]] log_index reach(std::uint64_t bytes) const noexcept;
  /// Discards the marks below `first`.
  void compacted(log_index first);

 private:
  struct mark {
    log_index index;
    std::uint64_t before = 0;  // total size of all earlier entries
  };
  std::uint64_t mark_entries_;
  std::uint64_t mark_bytes_;
  std::deque<mark> marks_;
  std::uint64_t total_ = 0;
};

/// Measures the memory that a log's payloads keep allocated. A payload is a slice, and a single
/// slice keeps its entire buffer alive. So the first payload in a buffer counts as the whole
/// buffer, and later payloads in that buffer count as zero, even if payloads with dedicated buffers
/// arrive in between.
class payload_meter {
 public:
  /// Returns the memory that `payload` adds. Call it in arrival order. A shared buffer is counted
  /// again if it reappears after another shared buffer or is refilled from the start, which errs on
  /// the safe side.
  [[nodiscard]] std::uint64_t added_by(const slice& payload) noexcept;

 private:
  const buffer* last_ = nullptr;  // only compared, never dereferenced
  const std::byte* end_ = nullptr;
};

/// Decides when log growth requires a snapshot. The disk keeps the log since the last snapshot, and
/// a restart replays it. A snapshot is due when that log is as large as the state. Disk usage thus
/// stays at a few times the state size, and snapshots at most double the bytes written, however
/// large the entries are.
class log_growth {
 public:
  /// If the state is small, the log may still grow to `min_bytes`.
  log_growth(std::uint64_t min_bytes, std::uint64_t state_bytes) noexcept
      : min_bytes_(min_bytes), state_bytes_(state_bytes) {}

  /// Counts the log size of entries that are passed to the state machine.
  void add(std::uint64_t bytes) noexcept { total_ += bytes; }
  [[nodiscard]] bool is_snapshot_due() const noexcept {
    return total_ - covered_ >= std::max(min_bytes_, state_bytes_);
  }
  /// Records that a snapshot of everything counted so far has started.
  void snapshot_started() noexcept { begun_ = total_; }
  /// Records that the snapshot is stored.
  void snapshot_finished(std::uint64_t state_bytes) noexcept {
    covered_ = begun_;
    state_bytes_ = state_bytes;
  }
  /// Records that the snapshot could not be stored. The next attempt waits until the log has grown
  /// by the same amount again.
  void snapshot_failed() noexcept { covered_ = begun_; }

 private:
  std::uint64_t min_bytes_;
  std::uint64_t state_bytes_;  // uncompressed size of the newest snapshot
  std::uint64_t total_ = 0;
  std::uint64_t begun_ = 0;
  std::uint64_t covered_ = 0;
};

/// How many entries before a new snapshot's index stay in the log.
struct log_retention {
  std::uint64_t always = 0;  // minimum, so that a slightly lagging member needs no snapshot
  std::uint64_t most = 0;    // maximum, for members that are catching up
};
/// Returns the first entry to keep after a snapshot at index `taken`. Keeps the entries that are
/// needed next by any member that is responsive but lagging, or that is receiving a snapshot. Such
/// a member then does not need a second snapshot right away. Never keeps more than `keep.most`
/// entries.
[[nodiscard]] log_index first_to_keep(log_index taken, std::span<const peer_status> peers,
                                      const log_retention& keep) noexcept;

/// Limits on the in-memory log. They apply whether or not a snapshot exists.
struct log_limits {
  log_retention keep;            // entries kept before a new snapshot's index
  std::uint64_t most_bytes = 0;  // applies even if a member still needs older entries
  std::uint64_t least_bytes = 0;
};
/// The state of the node that owns the log.
struct log_info {
  node_id self;
  log_index applied;                 // last index applied to the state machine
  log_index sendable;                // index of the core's newest snapshot
  std::uint64_t snapshot_bytes = 0;  // size of that snapshot
};
/// The result of shorten(): the first entry to keep, and whether a snapshot is needed.
struct shortened_log {
  log_index first;
  bool snapshot_needed = false;  // a responsive member needs a snapshot, and none is recent enough
};
/// Decides how far the in-memory log can be compacted. That log serves only lagging members,
/// because a restart reads the log on disk, so compaction does not have to wait for a snapshot. The
/// log keeps the entries that responsive members still need. For members that may come back, it
/// keeps as many bytes as a snapshot would take. A member that needs older entries gets a snapshot,
/// which is taken on demand.
[[nodiscard]] shortened_log shorten(const status& s, const log_meter& bytes, const log_info& own,
                                    const log_limits& limits);

}  // namespace blixard::raft
