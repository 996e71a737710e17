// `backup create` into a stream (file_stream.hpp), as a single tar archive (backup_archive.hpp). A
// stream must be written in order, and tar needs each file's size in advance. The client therefore
// first asks the node which ranges of the disks contain data.
//
//   snapshot ─► data map ─► manifest ─► for each disk: qcow2 tables, data ─► manifest with hashes
//
// Only one chunk is in flight at a time, and it is requested only after the stream's reader has
// consumed the previous chunk.
#include <algorithm>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "runtime/backups/archive/qcow2_file.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/cli/commands/data/backup_archive.hpp"
#include "runtime/cli/commands/data/backup_create.hpp"
#include "runtime/cli/core/file_stream.hpp"

namespace blixard::cli {
namespace {

class backup_stream final : public backup_download {
 public:
  using backup_download::backup_download;

 private:
  static constexpr auto cluster_bytes = archive::qcow2_file::cluster_bytes;

  task::step begin_copy(std::size_t /*which*/) override {
    const auto system_disk_path = manifest_.spec.name() + ".qcow2";
    for (const auto& file : image_.files()) {
      const auto id = random_bits();
      const bool is_system_disk = layouts_.empty();
      layouts_.emplace_back(file.disk_bytes(), id);
      manifest_.files.push_back(
          {.disk = is_system_disk ? std::string{} : file.disk(),
           .path = is_system_disk ? system_disk_path
                                  : archive::path_beside(system_disk_path, file.disk(), id),
           .disk_bytes = file.disk_bytes(),
           .id = id});
    }
    return continue_copy();
  }

  task::step continue_copy() override { return is_open_ ? send_more() : request_map(); }

  task::step on_chunk(std::size_t /*which*/, command_result got) override {
    if (!got.ok() && is_transient_failure(got) && ++tries_ <= tries_max)
      return {.what = task::step::kind::wait, .wait_ms = try_again_ms};
    if (!got.ok()) return release_snapshot(std::move(got));
    tries_ = 0;
    const auto& chunk = got.answer->piece();
    const auto taken = is_open_ ? on_data(chunk) : on_map(chunk);
    return taken ? continue_copy() : release_snapshot(result_of(taken.error()));
  }

  static tl::unexpected<error> wrong_chunk() {
    return tl::unexpected(
        make_error(errc::internal, "the node sent the wrong chunk of the backup"));
  }

  // ---------------------------------------------------------------- the data map

  task::step request_map() {
    for (; disks_mapped_ < layouts_.size(); ++disks_mapped_, offset_ = 0) {
      const auto& file = image_.files(static_cast<int>(disks_mapped_));
      if (offset_ < file.bytes()) {
        auto q = read_at(file, offset_);
        q.mutable_file_read()->set_map(true);
        return send_one(snapshot_node_query(q));
      }
      layouts_[disks_mapped_].close();
      manifest_.files[disks_mapped_].bytes = layouts_[disks_mapped_].bytes();
    }
    open_archive();
    return send_more();
  }

  tl::expected<void, error> on_map(const pb::FilePiece& map) {
    if (map.offset() <= offset_) return wrong_chunk();
    for (int i = 0; i + 1 < map.extents_size(); i += 2)
      layouts_[disks_mapped_].add_data(map.extents(i), map.extents(i + 1));
    offset_ = map.offset();
    return {};
  }

  // ---------------------------------------------------------------- the archive

  [[nodiscard]] static std::string manifest_member(const archive::manifest& m) {
    return tar_member(archive::manifest_of(m.files.front().path), text_of(m), m.taken_ms);
  }
  [[nodiscard]] std::string header_of(const archive::manifest::file& f) const {
    return tar_header(f.path, f.bytes, manifest_.taken_ms);
  }

  void open_archive() {
    const auto first = manifest_member(manifest_);
    std::uint64_t bytes = first.size() + tar_end().size();
    auto final_manifest = manifest_;
    for (auto& f : final_manifest.files) {
      f.sha256.resize(sha256::bytes);
      bytes += header_of(f).size() + f.bytes;
    }
    out_.open(manifest_.spec.name() + ".tar", bytes + manifest_member(final_manifest).size());
    out_.write(first + header_of(manifest_.files.front()));
    is_open_ = true;
  }

  [[nodiscard]] archive::qcow2_layout& layout() {
    return layouts_[static_cast<std::size_t>(disk_)];
  }

  void write_disk_bytes(std::string_view bytes) {
    hash_.add(bytes);
    out_.write(bytes);
  }

  task::step send_more() {
    while (out_.has_capacity()) {
      if (const auto head = layout().next_metadata_cluster(); !head.empty()) {
        write_disk_bytes(head);
      } else if (run_ < layout().runs().size()) {
        offset_ = std::max(offset_, layout().runs()[run_].begin * cluster_bytes);
        auto q = read_at(disk(), offset_);
        q.mutable_file_read()->set_bytes(static_cast<std::uint32_t>(next_chunk_size()));
        return send_one(snapshot_node_query(q));
      } else if (end_disk()) {
        out_.write(manifest_member(manifest_) + tar_end());
        return release_snapshot(std::move(end_));
      }
    }
    return wait_for_stream();
  }

  [[nodiscard]] std::uint64_t next_chunk_size() {
    return std::min(chunk_bytes, layout().runs()[run_].end * cluster_bytes - offset_);
  }

  /// Writes one chunk, padded with zeros. The data may start after a hole, and may end early at the
  /// end of the disk.
  tl::expected<void, error> on_data(const pb::FilePiece& chunk) {
    std::string all(next_chunk_size(), '\0');
    const auto end = std::min(offset_ + all.size(), disk().bytes());
    const auto& data = chunk.data();
    if (chunk.offset() < offset_ || chunk.offset() + data.size() != std::max(end, chunk.offset()))
      return wrong_chunk();
    if (!data.empty()) data.copy(all.data() + (chunk.offset() - offset_), data.size());
    write_disk_bytes(all);
    offset_ += all.size();
    if (offset_ == layout().runs()[run_].end * cluster_bytes) ++run_;
    return {};
  }

  /// Finishes the current disk. Returns true if it was the last disk.
  bool end_disk() {
    auto file = manifest_.files.begin() + disk_++;
    file->sha256 = std::exchange(hash_, sha256{}).end();
    run_ = 0;
    offset_ = 0;
    if (++file == manifest_.files.end()) return true;
    out_.write(header_of(*file));
    return false;
  }

  file_stream& out_ = *inv_.stream;
  std::vector<archive::qcow2_layout> layouts_;  // one for each file of the manifest
  std::size_t disks_mapped_ = 0;                // number of layouts that are complete
  bool is_open_ = false;
  std::size_t run_ = 0;       // index of the current run of data clusters
  std::uint64_t offset_ = 0;  // disk offset of the next request
  sha256 hash_;
  int tries_ = 0;
};

}  // namespace

std::unique_ptr<procedure> make_backup_stream(const procedure_plan& plan) {
  return std::make_unique<backup_stream>(plan);
}

}  // namespace blixard::cli
