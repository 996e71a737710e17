// Stores a replica's change map (replication/change_map.hpp) next to its data file.
//
//   disks/UUID/changes   the periods; replaced atomically at each checkpoint
//   disks/UUID/intents   one bit per 64 MiB, overwritten in place; each sector has a checksum
//   disks/UUID/since-*   the marks of backups and snapshots (kept_marks.hpp)
//
// Without these files, the replica is merely compared in full. They are therefore deleted at any
// doubt: if they are damaged, or if the data file was replaced, resized or written by another
// program, such as an earlier release. To detect such a write, the modification time of `intents`
// follows that of the data file. A write that comes within a moment of the replica's own last one
// goes unnoticed, unless all intents are clear.
//
// Only the holder of the replica's lock may open the map. All functions are thread-safe.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/disks/files/kept_marks.hpp"
#include "runtime/disks/replication/change_map.hpp"

namespace blixard::disks {

/// Encodes runs as pairs of 64-bit words, for the file and for the network.
[[nodiscard]] std::vector<std::uint64_t> words_of(const replication::range_runs& runs);
/// Returns nothing unless the runs are ordered and lie within `ranges`.
[[nodiscard]] std::optional<replication::range_runs> runs_in(std::span<const std::uint64_t> words,
                                                             std::uint64_t ranges);

/// Returns the changes since a kept mark as the files show them, while the replica may be in use.
/// The result covers all writes that began before the last checkpoint, or with `is_complete`, all
/// that began before this call. Returns nothing if the replica does not have the mark.
[[nodiscard]] std::optional<replication::range_set> saved_changes_since(
    const std::string& directory, std::uint64_t bytes, mark_id mark, bool is_complete);

/// Deletes the map, durably.
[[nodiscard]] tl::expected<void, error> discard_change_map(const std::string& directory);

/// Waits until no other reader of the replica in `directory` uses its change map. A reader, unlike
/// the writer, does not have the replica to itself.
[[nodiscard]] unique_fd lock_change_map(const std::string& directory);

class change_file {
 public:
  /// Loads the map of the disk in `directory`, whose size is `bytes`.
  change_file(std::string directory, std::uint64_t bytes);
  /// Says why the map was discarded; empty if it was not.
  [[nodiscard]] std::string doubt() const;

  /// Records a write, and returns true if it may start. Otherwise call save_intents(), and then
  /// this function again.
  [[nodiscard]] bool record(std::uint64_t offset, std::uint64_t length);
  /// Like record(), for a repair that brings back the range's stored checksum.
  [[nodiscard]] bool record_restored(std::uint64_t range);
  /// Blocks. If the intents cannot be saved, the map is discarded. Fails only if that fails too.
  [[nodiscard]] tl::expected<void, error> save_intents();
  /// Reports the end of a write or sync. After a failure, this file may lack data that the other
  /// replicas have, so it takes no more marks.
  void completed(bool has_succeeded);
  /// Call this before and after each write. If it returns true, call touch(), which may block.
  [[nodiscard]] bool is_touch_due();
  /// Updates the modification time of `intents`.
  void touch() const noexcept;

  /// As in change_map.
  void set_mark(replication::mark_id mark);
  [[nodiscard]] std::vector<replication::mark_id> marks() const;
  [[nodiscard]] std::optional<replication::range_runs> changes_since(replication::mark_id mark);
  [[nodiscard]] bool is_idle() const;
  /// Syncs the data file and saves the map. Blocks; one call at a time. A failure loses nothing,
  /// because the intents then stay set.
  void checkpoint();
  /// Makes the next resynchronisation compare everything. The kept marks stay. Blocks.
  void forget_marks();
  /// Call this after the last write. It saves the changes exactly if there are kept marks, so that
  /// the next backup does not read whole regions. Blocks.
  void close();

  /// As in kept_marks. No write may be in flight when a new mark is kept.
  void keep(mark_id mark, mark_id spared, kept_marks::encoded_ranges changed = {});
  [[nodiscard]] std::vector<mark_id> kept() const;
  [[nodiscard]] std::optional<replication::range_set> changes_since_kept(mark_id mark);
  enum class written : std::uint8_t { no, maybe, yes };
  /// Without the mark, the answer is `maybe`. Only the first call for a mark reads its files.
  [[nodiscard]] written written_since(mark_id mark, std::uint64_t range);
  /// Returns whether a checkpoint has saved the kept mark, or nothing if the mark is not kept.
  [[nodiscard]] std::optional<bool> is_saved(mark_id mark) const;

 private:
  [[nodiscard]] std::string load();
  [[nodiscard]] tl::expected<void, error> write_intents();

  const std::string directory_;
  const std::string intents_path_;
  const std::uint64_t bytes_;
  const unique_fd data_;  // a descriptor of its own gets its own report of a failed writeback
  std::string doubt_;
  std::uint64_t id_ = 0;  // a random number that pairs the two files

  std::mutex intents_mutex_;  // held while the intents are saved; lock it first
  mutable std::mutex mutex_;  // protects the members below
  replication::change_map map_;
  kept_marks kept_;
  // The changes since the last mark in written_since(), and since its twin.
  mark_id watched_ = 0;
  std::array<std::optional<replication::range_set>, 2> since_watched_;
  unique_fd intents_;
  std::uint64_t touched_ms_ = 0;
  bool has_failed_ = false;
};

}  // namespace blixard::disks
