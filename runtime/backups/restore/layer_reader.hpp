// Unpacks layers (layers/layer.hpp) into a sparse raw file. `restic dump` delivers a directory as a
// tar archive, which is unpacked as it arrives. Nothing in a repository is trusted.
#pragma once

#include <atomic>
#include <bitset>
#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "runtime/backups/layers/layer.hpp"
#include "runtime/backups/targets/store.hpp"

namespace blixard::backups {

/// Errors: a failure with the cause `damaged` for malformed input; those of system_error.
class layer_reader {
 public:
  /// The pieces in the archive must be holes in `fd`.
  layer_reader(int fd, std::uint64_t disk_bytes) : fd_(fd), disk_bytes_(disk_bytes) {}

  /// Takes the next bytes of the archive.
  [[nodiscard]] store::done add(std::string_view bytes);
  /// Checks that the archive did not end within a layer.
  [[nodiscard]] store::done end() const;

 private:
  enum class part : std::uint8_t { tar_header, layer_header, range, skipped };

  [[nodiscard]] store::done take(std::string_view whole);
  [[nodiscard]] store::done take_tar_header(std::string_view header);
  [[nodiscard]] store::done take_layer_header(std::string_view header);
  [[nodiscard]] store::done take_range(std::string_view data);
  void expect(part next, std::uint64_t bytes);
  void expect_range(std::size_t from);

  const int fd_;
  const std::uint64_t disk_bytes_;
  part part_ = part::tar_header;
  std::uint64_t part_bytes_ = 512;
  std::string partial_;  // the beginning of a part that arrived in pieces
  std::uint64_t piece_ = UINT64_MAX;
  std::bitset<piece_ranges> known_;  // the ranges of `piece_` that a newer layer has decided
  std::string layer_name_;
  std::uint64_t layer_size_ = 0;
  std::string header_;
  std::size_t range_ = 0;
};

/// Identifies a disk in a backup.
struct stored_disk {
  const store& from;
  pb::StoredBackup backup;
  std::string name;
  std::uint64_t disk_bytes = 0;
};

/// Fetches one piece into `fd`, where it must be a hole. `received` is as below.
[[nodiscard]] store::done fetch_piece(const stored_disk& disk, std::uint32_t piece, int fd,
                                      std::atomic<std::uint64_t>& received);
/// Fetches the whole disk into `fd`, which must be one hole. Adds the size of the layers to
/// `received` as they arrive. If `stored_bytes` is large, several threads call the store at once.
[[nodiscard]] store::done fetch_disk(const stored_disk& disk, std::uint64_t stored_bytes, int fd,
                                     std::atomic<std::uint64_t>& received);

}  // namespace blixard::backups
