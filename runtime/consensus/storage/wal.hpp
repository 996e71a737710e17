// Writes the on-disk log: gathers records into one write call, syncs them, and rotates and recycles
// segments. log_reader.hpp reads the log, and format.hpp defines its format.
//
// A write never spans segments. If it does not fit, the current segment is synced and the write
// starts the next one, whose header records where the previous segment ended. Segments are
// zero-filled in advance, because syncing already allocated space updates no metadata. They are
// reused once their entries are no longer needed.
//
// Not thread-safe. After an I/O error, every operation fails.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "messages/entry.hpp"
#include "runtime/consensus/storage/file_system.hpp"
#include "runtime/consensus/storage/format.hpp"
#include "runtime/consensus/storage/log_reader.hpp"
#include "runtime/consensus/storage/store.hpp"

namespace blixard::storage {

struct wal_options {
  node_id node;
  std::size_t segment_bytes = limits::segment_bytes;
  std::uint64_t salt = 0;  // see incarnation_of()
};

class wal {
 public:
  /// Opens the log for writing after a scan that found no damage. `tail_index` and `tail_term`
  /// identify its last entry. The scanned data is made durable first, so that no new record depends
  /// on unsynced data.
  [[nodiscard]] static result<wal> open(file_system& fs, const std::string& dir,
                                        const wal_options& options, const log_walk& walk,
                                        log_index tail_index, blixard::term tail_term);

  /// Adds an entry to the next flush(). The payload is not copied and must stay alive until then.
  void add(const entry& e);
  /// Adds a record that restarts the log after a snapshot.
  void add_snapshot_mark(log_index index, blixard::term term);
  /// Writes all added records with one gathered write. After an error, none of them counts as
  /// written.
  [[nodiscard]] result<void> flush();
  [[nodiscard]] result<void> sync();
  [[nodiscard]] bool dirty() const noexcept { return durable_ != end_; }

  /// Zero-fills a slice if one is due, and returns whether it did.
  [[nodiscard]] result<bool> prepare();
  /// Drops the segments whose entries are all below `bound`. With `keep_spares`, some are kept for
  /// reuse.
  [[nodiscard]] result<void> compact(log_index bound, bool keep_spares);

  [[nodiscard]] wal_position durable() const noexcept { return durable_; }
  [[nodiscard]] log_index last_index() const noexcept { return tail_index_; }
  [[nodiscard]] log_index first_index() const noexcept;
  /// Returns the size of all live segments except the current one. A snapshot can free that space.
  [[nodiscard]] std::uint64_t old_bytes() const noexcept;
  [[nodiscard]] std::uint64_t file_count() const noexcept { return live_.size() + spares_.size(); }
  [[nodiscard]] const store_stats& counters() const noexcept { return counters_; }

 private:
  struct pending {
    record_type type = record_type::normal;
    log_index index;
    blixard::term term;
    std::span<const std::byte> payload;
  };
  struct spare {
    std::uint64_t sequence = 0;
    std::uint64_t filled = 0;  // current file size
    std::unique_ptr<file> handle;
    bool ready = false;  // filled and synced
  };

  wal(file_system& fs, std::string dir, const wal_options& options)
      : fs_(&fs), dir_(std::move(dir)), options_(options) {}

  [[nodiscard]] std::string path(std::uint64_t sequence) const {
    return dir_ + "/" + segment_name(sequence);
  }
  [[nodiscard]] result<void> rewrite_unsynced_tail(wal_position settled);
  [[nodiscard]] std::uint64_t pending_bytes() const noexcept;
  [[nodiscard]] result<void> make_spare();
  [[nodiscard]] result<void> sync_names();
  [[nodiscard]] result<void> fill(file& f, std::uint64_t& filled, std::uint64_t to);
  [[nodiscard]] result<void> encode_and_write(bool new_segment, std::uint64_t total);
  [[nodiscard]] result<void> write_short(std::size_t bytes, bool new_segment);
  void commit_pending(bool new_segment);
  void gather(std::span<const std::byte> head, const pending& record);

  file_system* fs_;
  std::string dir_;
  wal_options options_;
  std::deque<live_segment> live_;
  std::unique_ptr<file> current_;  // null until the first write starts a segment
  std::uint64_t filled_ = 0;       // size of the current file
  std::deque<spare> spares_;       // numbered consecutively after the last live segment
  wal_position end_;
  wal_position durable_;
  std::uint32_t previous_ = 0;
  std::uint32_t next_previous_ = 0;  // checksum of the last record of the current write
  log_index tail_index_;
  blixard::term tail_term_;
  bool rotate_ = false;          // a torn tail follows the end, so start a new segment
  bool names_unsynced_ = false;  // files were created, renamed or removed since sync_dir
  bool failed_ = false;
  std::uint64_t bytes_until_slice_ = 0;  // of records, before the next slice is zero-filled

  // Buffers that are reused across writes.
  std::vector<pending> pending_;
  std::vector<std::byte> heads_;
  std::vector<iovec> iovecs_;
  segment_header_block segment_block_{};
  store_stats counters_;
};

}  // namespace blixard::storage
