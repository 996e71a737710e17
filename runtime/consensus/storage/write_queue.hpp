// What waits for the log's disk: writes in order, and behind them at times a snapshot of the node's
// own state, since the log must reach a snapshot before its file exists.
//
//   raft ── add ──► [ write ][ write ][ write ] ── batches ──► store::write, sync ──► written
//   node-state ── hold ──► own snapshot              refused ◄── no space
//
// A full disk turns that round. A node applies what is committed also where its own disk is late,
// or full; and where others go on meanwhile it gets their snapshot. Either brings space, and so
// must not wait for the entries that it covers.
//
// Pure: the WAL actor and the simulator drive the same one.
#pragma once

#include <algorithm>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "messages/entry.hpp"
#include "runtime/consensus/storage/store.hpp"

namespace blixard::storage {

/// Takes out of `waiting` (in order; each with `entries`) what the log need not hold behind the
/// node's own snapshot at `covered`. An entry replaces everything from its index on, so that of the
/// writes before the last one that begins within the snapshot nothing is left.
template <class Writes>
void leave_out(Writes& waiting, log_index covered) {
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

/// The same for a peer's snapshot, which is among them (`snap`): with it raft forgot all entries of
/// before. Their hard state waits for it, too: a commit index without the entries that it speaks of
/// would vouch for those that they were to replace.
template <class Writes>
void leave_out_before_snapshot(Writes& waiting) {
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

/// A snapshot of the node's own state that has waited for writes.
struct held_snapshot {
  snapshot own;
  bool is_stored = false;  // it was one of them
};

/// `Write` has the members of persist_batch, but owns what they refer to; `snap` is optional.
template <class Write>
class write_queue {
 public:
  void add(Write write) { waiting_.push_back(std::move(write)); }
  [[nodiscard]] const std::vector<Write>& waiting() const noexcept { return waiting_; }
  [[nodiscard]] bool empty() const noexcept { return waiting_.empty(); }
  /// Whether a snapshot is among them.
  [[nodiscard]] bool has_snapshot() const noexcept {
    return std::ranges::any_of(waiting_, [](const Write& w) { return w.snap.has_value(); });
  }
  /// All of them, for store::write. Good until the queue changes.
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

  /// The disk has no space for them: the next attempt needs less of it, where a snapshot can help.
  void refused() {
    leave_out_before_snapshot(waiting_);
    put_own_first();
  }

  /// Takes a snapshot of the node's own state where writes precede it. False: none does, and it can
  /// be stored now. `full`: the disk is.
  [[nodiscard]] bool hold(snapshot& own, bool full) {
    if (waiting_.empty()) return false;
    own_ = std::move(own);
    if (full) put_own_first();
    return true;
  }

  /// All of them are on the disk. What was held is due now.
  std::optional<held_snapshot> written() {
    waiting_.clear();
    const bool is_stored = std::exchange(own_is_first_, false);
    if (!own_) return std::nullopt;
    return held_snapshot{*std::exchange(own_, std::nullopt), is_stored};
  }

 private:
  // The log cannot reach the snapshot that would give it space. So it starts again behind it, as if
  // it were a peer's: what is covered need not be written any more.
  void put_own_first() {
    if (!own_ || has_snapshot()) return;
    leave_out(waiting_, own_->index);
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
