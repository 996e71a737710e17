// Records which ranges of one replica have changed, so that two replicas need to be compared only
// there. README.md explains why that is safe.
//
//   ──── mark ──────────── mark ──────────── mark ───── checkpoint ─────────► writes
//         └─ a period: its changed ranges     └─ saved ranges ─┘ └─ intents ─┘
//
// A mark is a point in the guest's stream of writes, with a random id. The periods are saved at
// checkpoints. In between, an intent announces each region durably before it is written, so after a
// crash the saved periods and the intents together cover all changes.
//
// Pure: the owner stores the periods and the intents.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "runtime/disks/replication/range_set.hpp"

namespace blixard::replication {

using mark_id = std::uint64_t;  // 0: no mark
/// Runs in ascending order, which do not overlap.
using range_runs = std::vector<range_run>;

inline constexpr std::size_t marks_max = 4;
inline constexpr std::size_t runs_max = 32'768;

/// Returns runs that cover both `a` and `b`. If there would be more than runs_max, the runs with
/// the smallest gaps between them are joined.
[[nodiscard]] range_runs merged(const range_runs& a, const range_runs& b);

class change_map {
 public:
  struct period {
    mark_id mark = 0;
    range_runs changed;  // from this mark to the next one
  };
  using intents = std::vector<std::uint64_t>;  // one bit for each region

  /// Creates a map without marks. A region has `region_ranges` ranges.
  change_map(std::uint64_t ranges, std::uint32_t region_ranges);
  /// Continues from a saved state. Precondition: `announced` has intent_words() words.
  void restore(std::vector<period> saved, const intents& announced);
  [[nodiscard]] std::size_t intent_words() const noexcept { return wanted_.size(); }

  /// Returns the marks, newest first.
  [[nodiscard]] std::vector<mark_id> marks() const;
  [[nodiscard]] bool has_marks() const noexcept { return !periods_.empty(); }
  /// Returns runs that cover all changes since `mark`, or nothing if the mark is unknown.
  [[nodiscard]] std::optional<range_runs> changes_since(mark_id mark);
  /// Begins a period, and drops the oldest one if there are too many. Afterwards, call record()
  /// again for each write that is not complete.
  void set_mark(mark_id mark);

  /// Records a write. Returns false if the intents must be saved before the write may start.
  [[nodiscard]] bool record(range_run ranges);
  /// Returns true if no region is announced, so that a checkpoint would change nothing.
  [[nodiscard]] bool is_idle() const noexcept;

  /// Returns the intents to save. Call end_intents() with them once they are durable. Only one save
  /// may be in progress.
  [[nodiscard]] intents begin_intents();
  void end_intents(intents saved) noexcept { durable_ = std::move(saved); }

  /// Returns the periods to save. Sync the data, save them, and call end_checkpoint(). The next
  /// intents then omit the regions that were not written since the previous checkpoint.
  [[nodiscard]] std::vector<period> begin_checkpoint();
  void end_checkpoint() noexcept;
  /// Reports that no more writes will come, so that the next checkpoint clears all intents.
  void end_writes() noexcept { written_.assign(written_.size(), 0); }

 private:
  void add_to_last_period(const range_runs& runs);
  void collect_recent_writes();

  std::uint64_t ranges_;
  std::uint32_t region_ranges_;
  std::vector<period> periods_;  // oldest first
  range_set uncollected_;        // writes that are not in the last period yet
  intents wanted_;
  intents durable_;
  intents written_;         // since the last checkpoint began
  intents written_before_;  // between the last two checkpoints
};

}  // namespace blixard::replication
