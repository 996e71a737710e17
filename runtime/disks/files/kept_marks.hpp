// The marks that a replica keeps for its backups and snapshots, and what has changed since each.
//
//   disks/UUID/since-MARK   a bitmap of the ranges that may differ from the disk at the mark
//
// These files belong to a change map (change_file.hpp), whose intents cover the changes that are
// not saved yet. A checkpoint therefore updates or deletes each file before it clears any intent.
//
// The marks of one backup repository form a series, and so do those of all snapshots and those of
// verifications. A new mark displaces old ones of its own series, so frequent snapshots never cost
// a backup its mark.
//
// After a crash, whole regions count as changed. The mark of a verification therefore has a twin
// that leaves them out, and so shows what was certainly written.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/disks/replication/change_map.hpp"

namespace blixard::disks {

using replication::mark_id;

inline constexpr std::size_t snapshot_marks_max = 4;
/// The mark of the last good backup, and that of the latest attempt.
inline constexpr std::size_t repository_marks_max = 2;
inline constexpr std::size_t kept_marks_max = 16;

/// Returns a random mark for a backup in `repository`, or for a snapshot if that is empty.
[[nodiscard]] mark_id new_kept_mark(std::string_view repository);
/// Returns a random mark for a new list of stored checksums.
[[nodiscard]] mark_id new_checksums_mark();
[[nodiscard]] constexpr mark_id twin_of(mark_id mark) noexcept { return ~mark; }
/// Returns true if the replica in `directory` has a file for the mark.
[[nodiscard]] bool has_kept_mark(const std::string& directory, mark_id mark);

struct stored_mark {
  std::uint64_t map = 0;  // the id of the change map that the file belongs to
  replication::range_set changed;
};
/// Returns nothing if the mark's file is missing, is damaged, or is not for a disk of this size.
[[nodiscard]] std::optional<stored_mark> read_kept_mark(const std::string& directory, mark_id mark,
                                                        std::uint64_t ranges);

/// Not thread-safe, except for save().
class kept_marks {
 public:
  using encoded_ranges = std::vector<std::uint64_t>;  // range_set::words()
  struct entry {
    mark_id mark = 0;
    std::uint64_t order = 0;  // increases with each call of keep()
    bool is_stored = false;   // the changes are those in the file, together with `unsaved`
    std::vector<std::shared_ptr<const encoded_ranges>> unsaved;
  };

  kept_marks(std::string directory, std::uint64_t ranges);
  /// Adopts the files of the change map with this id.
  void load(std::uint64_t map);

  /// Returns the marks, oldest first.
  [[nodiscard]] const std::vector<entry>& all() const noexcept { return entries_; }
  [[nodiscard]] const entry* find(mark_id mark) const noexcept;
  /// Returns true if save() has anything to do apart from recording writes.
  [[nodiscard]] bool has_unstored() const noexcept;
  /// Allocates no memory.
  void record(replication::range_run ranges) noexcept;
  /// Records ranges that a crash may have written to.
  void record_uncertain(const replication::range_runs& runs);
  /// Records a repair that has brought back a stored checksum, which therefore stays valid.
  void record_restored(replication::range_run ranges);
  /// Adds or replaces a mark, from which the disk now differs in `changed`. If that displaces a
  /// mark, it is not `spared`.
  void keep(mark_id mark, mark_id spared, encoded_ranges changed);
  /// Reads the mark's file. Returns nothing if the mark is unknown or the file is unusable.
  [[nodiscard]] std::optional<replication::range_set> changes_since(mark_id mark);

  /// Returns what to pass to save(), once the data file has been synced.
  [[nodiscard]] std::vector<entry> begin_save();
  /// Updates the files of `marks`, and deletes all others. Sets entry::is_stored to the outcome.
  /// Returns false if an outdated file remains. The deletions are durable once the directory has
  /// been synced.
  [[nodiscard]] bool save(std::vector<entry>& marks, std::uint64_t map) const;
  /// Drops the marks that could not be saved.
  void end_save(const std::vector<entry>& saved);

 private:
  void collect_recent_writes(bool (*is_spared)(mark_id) = nullptr);
  void add(mark_id mark, mark_id spared, encoded_ranges changed);
  [[nodiscard]] bool update_file(const entry& e, std::uint64_t map) const;

  const std::string directory_;
  const std::uint64_t ranges_;
  std::vector<entry> entries_;
  std::uint64_t last_order_ = 0;
  replication::range_set uncollected_;  // writes that are not in entry::unsaved yet
};

/// Copies bytes into 64-bit words. An incomplete last word is dropped.
[[nodiscard]] std::vector<std::uint64_t> words_in(std::span<const std::byte> bytes);
[[nodiscard]] std::uint64_t crc_of_words(std::span<const std::uint64_t> words);
[[nodiscard]] std::string_view text_of_words(std::span<const std::uint64_t> words);
/// Returns the words of a file, or none if it cannot be read.
[[nodiscard]] std::vector<std::uint64_t> read_words(const std::string& path);

}  // namespace blixard::disks
