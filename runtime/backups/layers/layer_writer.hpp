// Writes the files that restic stores for an incremental backup (layer.hpp).
//
// A layer that the parent has is represented by a placeholder: a hole with that layer's size and
// time. restic takes its content from the parent without reading it, so that each backup is
// complete. If restic did read one, it would store zeroes, so the caller must check how many it
// left unread.
//
// With reflinks, the new layers share the disk's blocks. Otherwise they are copied in batches, and
// each batch becomes placeholders once it is stored.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/limits.hpp"
#include "runtime/backups/layers/layer_plan.hpp"

namespace blixard::backups {

class layer_writer {
 public:
  using result = tl::expected<void, error>;
  /// A batch also takes at most a quarter of the free space, unless it is a single layer.
  static constexpr std::uint64_t batch_max_bytes = 64 * limits::GiB;

  struct settings {
    std::string directory;  // must exist and be empty
    std::uint64_t free_bytes = 0;
    std::function<bool()> should_continue;
    std::function<void(std::uint64_t done, std::uint64_t total)> progress;
  };
  layer_writer(disks::vm_view view, settings s) : view_(std::move(view)), settings_(std::move(s)) {}

  /// Plans the layers, and creates the placeholders. Errors: disk_full if the largest layer would
  /// take more than half of the free space; those of disk_view.
  [[nodiscard]] result begin(const pb::BackupIndex& parent);
  /// Writes the next batch. Precondition: the previous one is stored, and is_complete() is false.
  [[nodiscard]] result write_batch();
  /// Returns true once the directory has all layers and the index. The view is then released.
  [[nodiscard]] bool is_complete() const noexcept { return !view_.lease; }

  [[nodiscard]] const pb::BackupIndex& index() const noexcept { return index_; }
  [[nodiscard]] std::uint64_t placeholders() const noexcept { return placeholders_; }
  /// Returns the size of the data in the new layers.
  [[nodiscard]] std::uint64_t read_bytes() const noexcept { return read_bytes_; }
  [[nodiscard]] const std::string& why_full() const noexcept { return why_full_; }

 private:
  struct pending_disk {
    disks::disk_view view;
    layer_plan plan;
    int next_piece = 0;  // position in plan.disk.pieces
  };
  struct layer {
    std::string path;
    std::uint64_t bytes = 0;
  };

  [[nodiscard]] result prepare_directory(const pb::BackupIndex::Disk& disk);
  [[nodiscard]] result check_space() const;
  [[nodiscard]] result add_placeholder(const layer& of);
  [[nodiscard]] result write_layers();
  [[nodiscard]] tl::expected<std::uint64_t, error> write_layer(pending_disk& from,
                                                               const pb::BackupIndex::Piece& piece);
  [[nodiscard]] result finish();

  disks::vm_view view_;
  const settings settings_;
  std::deque<pending_disk> pending_;
  std::vector<layer> batch_;
  pb::BackupIndex index_;
  std::uint64_t placeholders_ = 0;
  std::uint64_t read_bytes_ = 0;
  std::uint64_t done_bytes_ = 0;
  std::uint64_t largest_layer_bytes_ = 0;
  std::string why_full_;
};

}  // namespace blixard::backups
