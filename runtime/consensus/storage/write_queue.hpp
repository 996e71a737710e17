// The queue of writes that wait for the log's disk. A snapshot of the node's own state waits behind
// them, because the log must reach a snapshot's index before the snapshot file exists.
//
//   raft ── add ──► [ write ][ write ][ write ] ── batches ──► store::write, sync ──► written
//   node-state ── hold ──► own snapshot              refused ◄── no space
//
// A full disk reverses that order. A node applies committed entries even if its own disk is slow or
// full, so it can take a snapshot of entries that it has not written. It may also receive a
// snapshot from a peer. Either snapshot frees space, so it must not wait for the entries that it
// covers.
//
// The queue is pure. The WAL actor and the simulator both use it.
#pragma once

#include <algorithm>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "messages/entry.hpp"
#include "runtime/consensus/storage/store.hpp"

namespace blixard::storage {

/// Removes from `waiting` (an ordered list of writes with `entries`) the entries that the node's
/// own snapshot at index `covered` makes unnecessary. An entry replaces all entries from its index
/// on. So all writes before the last one that starts within the snapshot lose all their entries.
template <class Writes>
void drop_covered_entries(Writes& waiting, log_index covered) {
  bool replaced = false;
  for (auto write = waiting.rbegin(); write != waiting.rend(); ++write) {
    auto& entries = write->entries;
    if (replaced) {
      entries.clear();
    } else if (!entries.empty() && entries.front().index <= covered) {
      replaced = true;
      const auto behind = std::ranges::upper_bound(entries, covered, {}, &entry::index);
      entries.erase(entries.begin(), behind);
    }
  }
}

/// Removes the entries that precede a peer's snapshot (`snap`) in the queue; Raft discarded them
/// when it installed that snapshot. Their hard state moves to the snapshot's write. Otherwise its
/// commit index would mark as committed the old entries on disk that they were meant to overwrite.
template <class Writes>
void drop_entries_before_snapshot(Writes& waiting) {
  auto write = waiting.rbegin();
  while (write != waiting.rend() && !write->snap) ++write;
  if (write == waiting.rend()) return;
  auto& hard = write->hard;
  while (++write != waiting.rend()) {
    write->entries.clear();
    if (!hard) hard = write->hard;
    write->hard.reset();
  }
}

/// A snapshot of the node's own state that was held until earlier writes finished.
struct held_snapshot {
  snapshot own;
  bool is_stored = false;  // it was already stored as one of those writes
};

/// `Write` has the members of persist_batch, but owns the data; its `snap` is a std::optional.
template <class Write>
class write_queue {
 public:
  void add(Write write) { waiting_.push_back(std::move(write)); }
  [[nodiscard]] const std::vector<Write>& waiting() const noexcept { return waiting_; }
  [[nodiscard]] bool empty() const noexcept { return waiting_.empty(); }
  /// Returns true if a queued write contains a snapshot.
  [[nodiscard]] bool has_snapshot() const noexcept {
    return std::ranges::any_of(waiting_, [](const Write& w) { return w.snap.has_value(); });
  }
  /// Returns all queued writes, for store::write. Valid until the queue changes.
  [[nodiscard]] std::span<const persist_batch> batches() {
    batches_.clear();
    for (const auto& w : waiting_)
      batches_.push_back({.seq = w.seq,
                          .snap = w.snap ? &*w.snap : nullptr,
                          .entries = w.entries,
                          .hard = w.hard,
                          .must_sync = w.must_sync});
    return batches_;
  }

  /// Call when the disk had no space for the writes. If a snapshot is available, shrinks the writes
  /// so that the next attempt needs less space.
  void refused() {
    drop_entries_before_snapshot(waiting_);
    put_own_first();
  }

  /// Holds a snapshot of the node's own state until the queued writes finish. Returns false if the
  /// queue is empty, so the snapshot can be stored immediately. `full` is true if the disk is full.
  [[nodiscard]] bool hold(snapshot& own, bool full) {
    if (waiting_.empty()) return false;
    own_ = std::move(own);
    if (full) put_own_first();
    return true;
  }

  /// Call when all queued writes are on disk. Returns the held snapshot, if any.
  std::optional<held_snapshot> written() {
    waiting_.clear();
    const bool is_stored = std::exchange(own_is_first_, false);
    if (!own_) return std::nullopt;
    return held_snapshot{*std::exchange(own_, std::nullopt), is_stored};
  }

 private:
  // The log has no space to reach the snapshot that would free space. So write the snapshot first
  // and restart the log after it, as for a peer's snapshot. The entries that it covers are not
  // written.
  void put_own_first() {
    if (!own_ || has_snapshot()) return;
    drop_covered_entries(waiting_, own_->index);
    Write first{};
    first.seq = waiting_.front().seq;
    first.snap = *own_;
    waiting_.insert(waiting_.begin(), std::move(first));
    own_is_first_ = true;
  }

  std::vector<Write> waiting_;
  std::vector<persist_batch> batches_;
  std::optional<snapshot> own_;
  bool own_is_first_ = false;
};

}  // namespace blixard::storage
