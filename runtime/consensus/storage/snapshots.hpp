// Snapshot files. They are written in parallel with the log, installed by a rename, and read back
// in full.
//
//   snap/<index>-<term>.snap       complete
//   snap/<index>-<term>.snap.tmp   being written; removed at the next start
//
// A file consists of a header, data blocks of at most 1 MiB (zstd-compressed if that is smaller),
// and an end block. Checksums cover every byte, and each block's checksum continues the previous
// one. README.md describes the layout. The two newest snapshots are kept.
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
  blixard::snapshot newest;      // the newest valid snapshot; empty() if there is none
  log_index oldest_kept;         // 0 if there is none
  std::vector<std::string> bad;  // names of damaged files that are newer than `newest`
};

/// Returns the file name: "0000000000000064-0000000000000003.snap" for index 100 and term 3.
[[nodiscard]] std::string snapshot_name(log_index index, blixard::term term);

/// Reads one snapshot file. Errors: corrupt (any byte differs from what was written), too_new, io.
[[nodiscard]] result<blixard::snapshot> read_snapshot(file_system& fs, const std::string& path);

/// Encodes a snapshot file incrementally, for the data directory or for a backup. Passes the output
/// to `sink` and returns its errors.
class snapshot_encoder {
 public:
  using sink_fn = std::function<result<void>(std::span<const std::byte>)>;

  snapshot_encoder(int compression_level, sink_fn sink)
      : level_(compression_level), sink_(std::move(sink)) {}

  /// Ignores `meta.data`.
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

  /// Finds the newest valid snapshot without changing any file.
  [[nodiscard]] result<found_snapshots> load();
  /// Removes temporary files, renames the damaged files in `bad` to *.bad, and syncs the directory.
  [[nodiscard]] result<void> tidy(const std::vector<std::string>& bad);

  [[nodiscard]] result<std::unique_ptr<snapshot_writer>> begin(const blixard::snapshot& meta);
  /// Installs a snapshot file. Precondition: the writer came from begin() and has finished.
  [[nodiscard]] result<void> commit(std::unique_ptr<snapshot_writer> writer);
  [[nodiscard]] result<void> save(const blixard::snapshot& snap);

  /// Removes all snapshots but the newest. If that one is then damaged, the peers must repair the
  /// node.
  [[nodiscard]] result<void> keep_newest_only() { return remove_all_but(1); }

  /// Returns the approximate size of the newest snapshot.
  [[nodiscard]] std::uint64_t newest_bytes() const noexcept { return newest_bytes_; }
  /// Returns the index of the oldest snapshot that is kept, or 0 if there is none.
  [[nodiscard]] log_index oldest_kept() const noexcept { return oldest_kept_; }

 private:
  [[nodiscard]] result<void> remove_all_but(std::size_t keep);

  file_system* fs_;
  std::string dir_;
  int level_;
  log_index oldest_kept_;
  std::uint64_t newest_bytes_ = 0;
};

}  // namespace blixard::storage
