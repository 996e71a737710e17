// The persist gate: determines which disk write must be durable before a message may be sent.
//
// Every output with data to persist gets a sequence number. The gate records which sequence number
// carries which part of the log, and which carries the term and vote. From that it computes how
// long an acknowledgement or a vote must wait.
//
// The gate also tracks how far the *current* log is durable. If entries are overwritten while their
// write is in progress, the completion of that write must not mark the new entries as durable (the
// ABA problem). Overwriting therefore shortens the range that each pending write covers.
#pragma once

#include <algorithm>
#include <cstdint>

#include "messages/ids.hpp"
#include "runtime/consensus/raft/ring.hpp"

namespace blixard::raft {

class persist_gate {
 public:
  /// `durable` is the last index that is already on disk.
  explicit persist_gate(log_index durable) noexcept : durable_(durable), untaken_(durable.next()) {}

  // --- changes since the last take()

  /// Records that the entries from `first` on are new or were replaced.
  void log_changed(log_index first);
  /// Records a new entry that occupies `bytes` of memory until it is written.
  void log_grew(std::uint64_t bytes) noexcept {
    untaken_bytes_ += bytes;
    unsynced_bytes_ += bytes;
  }
  /// Records that a snapshot replaced the whole log.
  void snapshot_installed(log_index index);
  void vote_changed() noexcept { vote_dirty_ = true; }
  /// Records that the commit index passed an entry whose commit must survive a restart.
  void commit_must_sync() noexcept { commit_dirty_ = true; }

  // --- which write to wait for; 0 means that no wait is needed

  /// Returns the write that makes the log durable through `index`.
  [[nodiscard]] persist_seq for_log(log_index index) const;
  /// Returns the write that makes the term and vote durable.
  [[nodiscard]] persist_seq for_vote() const noexcept { return wait(vote_dirty_, vote_seq_); }
  /// Returns the write that makes the commit index durable as of the last commit_must_sync().
  [[nodiscard]] persist_seq for_commit() const noexcept { return wait(commit_dirty_, commit_seq_); }

  // --- disk writes

  /// Returns the first entry that no output has included yet.
  [[nodiscard]] log_index untaken() const noexcept { return untaken_; }
  /// Returns true if the next output must be synced: it has entries up to `last`, a snapshot, a new
  /// term or vote, or a commit index that must survive a restart.
  [[nodiscard]] bool must_sync(log_index last) const noexcept {
    return untaken_ <= last || snapshot_dirty_ || vote_dirty_ || commit_dirty_;
  }
  /// Starts a write of all changes so far, including the log through `last`. Returns its sequence
  /// number.
  persist_seq take(log_index last);
  /// Records that all writes up to `seq` are durable. Returns false if that was already recorded.
  bool persisted(persist_seq seq);
  [[nodiscard]] log_index durable() const noexcept { return durable_; }
  /// Returns the size of all entries that are not yet durable, including entries that have since
  /// been overwritten.
  [[nodiscard]] std::uint64_t unsynced_bytes() const noexcept { return unsynced_bytes_; }
  /// Like unsynced_bytes(), but counts only writes that end at or before `index`.
  [[nodiscard]] std::uint64_t unsynced_bytes(log_index index) const noexcept;
  [[nodiscard]] persist_seq last_taken() const noexcept { return last_; }

 private:
  struct write {
    persist_seq seq;
    log_index through;        // the log is durable through this index once `seq` is
    std::uint64_t bytes = 0;  // size of the write's entries
  };

  [[nodiscard]] persist_seq wait(bool dirty, persist_seq carried) const noexcept {
    if (dirty) return last_.next();
    return carried > persisted_ ? carried : persist_seq{};
  }

  log_index durable_;
  log_index untaken_;
  persist_seq last_;
  persist_seq persisted_;
  persist_seq vote_seq_;    // the write that carries the current term and vote
  persist_seq commit_seq_;  // the write that carries the commit index that must be durable
  std::uint64_t untaken_bytes_ = 0;
  std::uint64_t unsynced_bytes_ = 0;  // includes untaken_bytes_
  bool vote_dirty_ = false;
  bool commit_dirty_ = false;
  bool snapshot_dirty_ = false;
  ring<write> writes_;  // started but not yet durable, in ascending order
};

}  // namespace blixard::raft
