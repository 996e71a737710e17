// `backup create` into a stream (file_stream.hpp): the files of a backup, as one archive
// (backup_archive.hpp). Nothing can be written out of turn, and a size stands before each file. So
// the node is first asked where the disks have data.
//
//   snapshot ─► its map ─► manifest ─► for each disk: tables, data ─► manifest with the hashes
//
// One piece is under way at a time, and only when the reader has taken the one before.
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

class backup_stream final : public backup_taking {
 public:
  using backup_taking::backup_taking;

 private:
  static constexpr auto cluster_bytes = archive::qcow2_file::cluster_bytes;

  task::step begin_copy(std::size_t /*which*/) override {
    const auto own = manifest_.spec.name() + ".qcow2";
    for (const auto& file : image_.files()) {
      const auto id = random_bits();
      const bool is_own = layouts_.empty();
      layouts_.emplace_back(file.disk_bytes(), id);
      manifest_.files.push_back({.disk = is_own ? std::string{} : file.disk(),
                                 .path = is_own ? own : archive::path_beside(own, file.disk(), id),
                                 .disk_bytes = file.disk_bytes(),
                                 .id = id});
    }
    return go_on();
  }

  task::step go_on() override { return is_open_ ? send_more() : ask_map(); }

  task::step take_chunk(std::size_t /*which*/, command_result got) override {
    if (!got.ok() && is_passing(got) && ++tries_ <= tries_max)
      return {.what = task::step::kind::wait, .wait_ms = try_again_ms};
    if (!got.ok()) return forget(std::move(got));
    tries_ = 0;
    const auto& piece = got.answer->piece();
    const auto taken = is_open_ ? take_data(piece) : take_map(piece);
    return taken ? go_on() : forget(result_of(taken.error()));
  }

  static tl::unexpected<error> wrong_chunk() {
    return tl::unexpected(
        make_error(errc::internal, "the node sent the wrong piece of the backup"));
  }

  // ---------------------------------------------------------------- where the data is

  task::step ask_map() {
    for (; mapped_ < layouts_.size(); ++mapped_, at_ = 0) {
      const auto& file = image_.files(static_cast<int>(mapped_));
      if (at_ < file.bytes()) {
        auto q = read_at(file, at_);
        q.mutable_file_read()->set_map(true);
        return send_one(ask_its_node(q));
      }
      layouts_[mapped_].close();
      manifest_.files[mapped_].bytes = layouts_[mapped_].bytes();
    }
    open_archive();
    return send_more();
  }

  tl::expected<void, error> take_map(const pb::FilePiece& map) {
    if (!map.data().empty())  // it does not know the question
      return tl::unexpected(make_error(errc::unsupported,
                                       "the node of this VM runs an earlier release",
                                       "update it, or use `blixard backup create`"));
    if (map.offset() <= at_) return wrong_chunk();
    for (int i = 0; i + 1 < map.extents_size(); i += 2)
      layouts_[mapped_].add_data(map.extents(i), map.extents(i + 1));
    at_ = map.offset();
    return {};
  }

  // ---------------------------------------------------------------- the archive

  [[nodiscard]] static std::string member_of(const archive::manifest& m) {
    return tar_member(archive::manifest_of(m.files.front().path), text_of(m), m.taken_ms);
  }
  [[nodiscard]] std::string head_of(const archive::manifest::file& f) const {
    return tar_head(f.path, f.bytes, manifest_.taken_ms);
  }

  void open_archive() {
    const auto first = member_of(manifest_);
    std::uint64_t bytes = first.size() + tar_end().size();
    auto at_the_end = manifest_;
    for (auto& f : at_the_end.files) {
      f.sha256.resize(sha256::bytes);
      bytes += head_of(f).size() + f.bytes;
    }
    out_.open(manifest_.spec.name() + ".tar", bytes + member_of(at_the_end).size());
    out_.write(first + head_of(manifest_.files.front()));
    is_open_ = true;
  }

  [[nodiscard]] archive::qcow2_layout& layout() {
    return layouts_[static_cast<std::size_t>(disk_)];
  }

  void write_of_disk(std::string_view bytes) {
    hash_.add(bytes);
    out_.write(bytes);
  }

  task::step send_more() {
    while (out_.has_room()) {
      if (const auto head = layout().next_of_head(); !head.empty()) {
        write_of_disk(head);
      } else if (run_ < layout().runs().size()) {
        at_ = std::max(at_, layout().runs()[run_].begin * cluster_bytes);
        auto q = read_at(disk(), at_);
        q.mutable_file_read()->set_bytes(static_cast<std::uint32_t>(wanted()));
        return send_one(ask_its_node(q));
      } else if (end_disk()) {
        out_.write(member_of(manifest_) + tar_end());
        return forget(std::move(end_));
      }
    }
    return wait_for_stream();
  }

  [[nodiscard]] std::uint64_t wanted() {
    return std::min(chunk_bytes, layout().runs()[run_].end * cluster_bytes - at_);
  }

  /// It may begin behind a hole, and end with the disk.
  tl::expected<void, error> take_data(const pb::FilePiece& piece) {
    std::string all(wanted(), '\0');
    const auto end = std::min(at_ + all.size(), disk().bytes());
    const auto& data = piece.data();
    if (piece.offset() < at_ || piece.offset() + data.size() != std::max(end, piece.offset()))
      return wrong_chunk();
    if (!data.empty()) data.copy(all.data() + (piece.offset() - at_), data.size());
    write_of_disk(all);
    at_ += all.size();
    if (at_ == layout().runs()[run_].end * cluster_bytes) ++run_;
    return {};
  }

  /// True: that was the last one.
  bool end_disk() {
    auto file = manifest_.files.begin() + disk_++;
    file->sha256 = std::exchange(hash_, sha256{}).end();
    run_ = 0;
    at_ = 0;
    if (++file == manifest_.files.end()) return true;
    out_.write(head_of(*file));
    return false;
  }

  file_stream& out_ = *inv_.stream;
  std::vector<archive::qcow2_layout> layouts_;  // as the manifest's files
  std::size_t mapped_ = 0;                      // of these
  bool is_open_ = false;
  std::size_t run_ = 0;   // of the disk that is being sent
  std::uint64_t at_ = 0;  // of the disk: what is asked for next
  sha256 hash_;
  int tries_ = 0;
};

}  // namespace

std::unique_ptr<procedure> make_backup_stream(const procedure_plan& plan) {
  return std::make_unique<backup_stream>(plan);
}

}  // namespace blixard::cli
