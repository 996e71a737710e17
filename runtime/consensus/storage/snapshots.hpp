// Snapshot files: written beside the log, put in place by a rename, read back whole.
//
//   snap/<index>-<term>.snap       in place
//   snap/<index>-<term>.snap.tmp   being written; removed at the next start
//
// A file is a header, blocks of at most 1 MiB (zstd where that is smaller) and an end; every byte
// is under a checksum, and each block's continues the one before. README.md has the layout. The
// newest two are kept.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "messages/entry.hpp"
#include "runtime/consensus/storage/file_system.hpp"
#include "runtime/consensus/storage/store.hpp"

namespace blixard::storage {

inline constexpr std::size_t snapshots_kept = 2;

struct found_snapshots {
  blixard::snapshot newest;      // the newest that is whole; empty(): none
  log_index oldest_kept;         // 0: none
  std::vector<std::string> bad;  // names of files that are not whole, newer than `newest`
};

/// "0000000000000064-0000000000000003.snap" for index 100 of term 3.
[[nodiscard]] std::string snapshot_name(log_index index, blixard::term term);

/// Reads one file. Error corrupt, if any byte of it is not what was written; too_new; io.
[[nodiscard]] result<blixard::snapshot> read_snapshot(file_system& fs, const std::string& path);

/// Makes the bytes of such a file, piece by piece as they come: for the disk, or for whoever keeps
/// one elsewhere, as a backup. Returns what `sink` does.
class snapshot_encoder {
 public:
  using sink_fn = std::function<result<void>(std::span<const std::byte>)>;

  snapshot_encoder(int compression_level, sink_fn sink)
      : level_(compression_level), sink_(std::move(sink)) {}

  /// `meta.data` is not looked at.
  [[nodiscard]] result<void> start(const blixard::snapshot& meta);
  [[nodiscard]] result<void> append(std::span<const std::byte> chunk);
  [[nodiscard]] result<void> finish();

 private:
  [[nodiscard]] result<void> end_data_block();
  [[nodiscard]] result<void> add_block(std::uint32_t kind, std::uint32_t raw,
                                       std::span<const std::byte> stored);

  int level_;
  sink_fn sink_;
  std::uint64_t raw_bytes_ = 0;
  std::uint32_t crc_ = 0;
  std::vector<std::byte> block_;
  std::vector<std::byte> packed_;
};

class snapshots {
 public:
  snapshots(file_system& fs, std::string dir, int compression_level)
      : fs_(&fs), dir_(std::move(dir)), level_(compression_level) {}

  /// Finds the newest whole snapshot; changes nothing.
  [[nodiscard]] result<found_snapshots> load();
  /// Removes temporary files, sets damaged ones (`bad`) aside as *.bad and makes the names that are
  /// there durable.
  [[nodiscard]] result<void> tidy(const std::vector<std::string>& bad);

  [[nodiscard]] result<std::unique_ptr<snapshot_writer>> begin(const blixard::snapshot& meta);
  /// Precondition: the writer is one of begin()'s and finished.
  [[nodiscard]] result<void> commit(std::unique_ptr<snapshot_writer> writer);
  [[nodiscard]] result<void> save(const blixard::snapshot& snap);

  /// Removes all others. Without a second one, damage to the newest is the peers' to repair.
  [[nodiscard]] result<void> keep_newest_only() { return retire(1); }

  /// Bytes of the newest one, about.
  [[nodiscard]] std::uint64_t newest_bytes() const noexcept { return newest_bytes_; }
  /// Index of the oldest file that is kept; 0: none.
  [[nodiscard]] log_index oldest_kept() const noexcept { return oldest_kept_; }

 private:
  [[nodiscard]] result<void> retire(std::size_t keep);

  file_system* fs_;
  std::string dir_;
  int level_;
  log_index oldest_kept_;
  std::uint64_t newest_bytes_ = 0;
};

}  // namespace blixard::storage
