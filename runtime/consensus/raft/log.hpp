// The in-memory log: the entries since the last compaction, plus the index and term of the entry
// before them.
//
//             base          first                     last
//   -----------+-------------+-------------------------+
//    compacted | index, term | entries, shared slices  |
//
// Two small indexes make rare queries cheap. One lists where each term begins, for fast
// backtracking over long divergent tails. The other lists the configuration entries.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "messages/check.hpp"
#include "messages/entry.hpp"
#include "messages/ids.hpp"
#include "runtime/consensus/raft/ring.hpp"

namespace blixard::raft {

class entry_log {
 public:
  /// Creates an empty log that follows a snapshot. Pass zeros if there is no snapshot.
  entry_log(log_index base, term base_term) noexcept : base_(base), base_term_(base_term) {}

  /// Returns the highest index that was compacted or installed as a snapshot.
  [[nodiscard]] log_index base() const noexcept { return base_; }
  [[nodiscard]] log_index first() const noexcept { return base_.next(); }
  [[nodiscard]] log_index last() const noexcept { return base_.plus(entries_.size()); }
  [[nodiscard]] term last_term() const noexcept {
    return entries_.empty() ? base_term_ : entries_.back().term;
  }

  /// Returns true if base() <= index <= last(), the range in which term_at() is defined.
  [[nodiscard]] bool knows_term(log_index index) const noexcept {
    return base_ <= index && index <= last();
  }
  /// Precondition: knows_term(index).
  [[nodiscard]] term term_at(log_index index) const {
    return index == base_ ? base_term_ : at(index).term;
  }
  /// Returns true if the log holds an entry with this index and term (Log Matching, section 5.3).
  [[nodiscard]] bool matches(log_index index, term t) const {
    return knows_term(index) && term_at(index) == t;
  }
  /// Returns true if a log with this last term and index is at least as up-to-date as this log
  /// (section 5.4.1).
  [[nodiscard]] bool is_up_to_date(term other_last_term, log_index other_last) const;
  /// Returns the highest index <= `index` whose term is <= `t`. If that entry is below base(),
  /// returns an unspecified index below base().
  [[nodiscard]] log_index newest_with_term_at_most(log_index index, term t) const;

  /// Precondition: first() <= index <= last().
  [[nodiscard]] const entry& at(log_index index) const {
    CHECK_GT(index, base_);
    CHECK_LE(index, last());
    return entries_[index.value() - base_.value() - 1];
  }

  /// Precondition: e.index == last() + 1 and its term is not below last_term().
  void append(entry&& e);
  /// Drops `from` and all later entries. Precondition: from > base().
  void truncate(log_index from);
  /// Discards all entries below `first`. Precondition: base() < first <= last() + 1.
  void compact(log_index first);
  /// Drops all entries, because a snapshot replaces them.
  void restore(log_index base, term base_term);

  /// Appends the entries from `from` through `to` to `out`, until their data would exceed
  /// `max_bytes` (0 means unlimited). Always appends at least one entry of a non-empty range.
  /// Returns the data size in bytes.
  std::uint64_t copy(log_index from, log_index to, std::uint64_t max_bytes,
                     std::vector<entry>& out) const;
  /// Returns the data size of the entries from `from` through `to`.
  [[nodiscard]] std::uint64_t bytes(log_index from, log_index to) const;

  /// Returns the index of the newest configuration entry in the log, or 0 if there is none.
  [[nodiscard]] log_index last_conf() const noexcept {
    return confs_.empty() ? log_index{} : confs_.back();
  }
  /// Returns the indexes of the configuration entries in (after, through].
  [[nodiscard]] std::span<const log_index> confs(log_index after, log_index through) const;

 private:
  struct run {
    log_index begin;  // the first entry of `term` in the log
    blixard::term term;
  };

  log_index base_;
  term base_term_;
  ring<entry> entries_;
  std::vector<run> runs_;         // ascending by both index and term
  std::vector<log_index> confs_;  // ascending
};

}  // namespace blixard::raft
