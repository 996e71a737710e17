#include "runtime/backups/layers/layer_writer.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <span>
#include <utility>

#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/disks/pools/pool_files.hpp"

namespace blixard::backups {
namespace {

/// restic compares the size and the time. A layer's name is never reused, so all have the same
/// time.
constexpr timespec layer_time{.tv_sec = 1'000'000'000, .tv_nsec = 0};

tl::expected<unique_fd, error> create_layer(const std::string& path, std::uint64_t bytes) {
  unique_fd fd{::open(path.c_str(), O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600)};
  if (fd && ::ftruncate(fd.get(), static_cast<off_t>(bytes)) == 0) return fd;
  return tl::unexpected(system_error("cannot create " + path));
}

layer_writer::result set_layer_time(const unique_fd& fd) {
  if (::futimens(fd.get(), std::array{layer_time, layer_time}.data()) == 0) return {};
  return tl::unexpected(system_error("cannot set the time of a layer"));
}

std::vector<disks::disk_view::placement> placements_of(const std::string& header,
                                                       std::uint64_t first_range) {
  std::vector<disks::disk_view::placement> out;
  std::uint32_t placed = 0;
  for (auto at = header.find(data_range); at < header.size();) {
    const auto end = std::min(header.find_first_not_of(data_range, at), header.size());
    const auto count = static_cast<std::uint32_t>(end - at);
    out.push_back({{first_range + at, count}, layer_bytes(placed)});
    placed += count;
    at = header.find(data_range, end);
  }
  return out;
}

/// The parent's generations keep their ids, or get one if 0.9.0 has written or dropped them.
void identify_generations(const pb::BackupIndex::Disk* parent, std::uint32_t newest,
                          pb::BackupIndex::Disk& disk) {
  auto& ids = *disk.mutable_generation_ids();
  for (const auto& piece : disk.pieces())
    for (const auto generation : piece.generations()) {
      if (ids.contains(generation)) continue;
      const bool is_known = generation != newest && parent != nullptr &&
                            parent->generation_ids().contains(generation);
      ids[generation] = is_known ? parent->generation_ids().at(generation) : random_bits();
    }
}

}  // namespace

layer_writer::result layer_writer::begin(const pb::BackupIndex& parent) {
  index_.set_generation(parent.generation() + 1);
  for (const auto& source : view_.disks) {
    auto view = disks::disk_view::open(
        source, [this] { return !view_.lease->is_revoked && settings_.should_continue(); });
    if (!view) return tl::unexpected(view.error());
    auto plan = plan_layers(*view, view_.is_stopped, parent);
    identify_generations(find_disk(parent, source.name), index_.generation(), plan.disk);
    if (why_full_.empty()) why_full_ = plan.why_full;
    if (auto made = prepare_directory(*index_.add_disks() = plan.disk); !made) return made;
    pending_.push_back({std::move(*view), std::move(plan)});
  }
  return check_space();
}

layer_writer::result layer_writer::prepare_directory(const pb::BackupIndex::Disk& disk) {
  const auto root = settings_.directory + "/";
  auto done = make_directory(root + disk_directory(disk.name()));
  for (std::uint32_t lane = 0; done && lane < lane_count; ++lane)
    done = make_directory(root + lane_directory(disk.name(), lane));
  for (const auto& piece : disk.pieces()) {
    if (done) done = make_directory(root + piece_directory(disk.name(), piece.number()));
    for (int i = 0; done && i < piece.ranges_size(); ++i) {
      const auto bytes = layer_bytes(piece.ranges(i));
      if (piece.generations(i) != index_.generation()) {
        done = add_placeholder(
            {root + layer_file(disk.name(), piece.number(), piece.generations(i)), bytes});
        continue;
      }
      read_bytes_ += piece.ranges(i) * range_bytes;
      largest_layer_bytes_ = std::max(largest_layer_bytes_, bytes);
    }
  }
  return done;
}

/// The other half is for the old data of what the guest overwrites meanwhile.
layer_writer::result layer_writer::check_space() const {
  const auto needed = 2 * largest_layer_bytes_;
  if (needed <= settings_.free_bytes || disks::has_reflinks(settings_.directory)) return {};
  return tl::unexpected(make_error(errc::disk_full,
                                   "not enough free space in " + settings_.directory +
                                       ": the backup needs " + format_size(needed) + ", and " +
                                       format_size(settings_.free_bytes) + " can be used",
                                   "delete snapshots, images or disks on this node"));
}

layer_writer::result layer_writer::add_placeholder(const layer& of) {
  ++placeholders_;
  ::unlink(of.path.c_str());  // ext4 would write out a file that is truncated and then closed
  return create_layer(of.path, of.bytes).and_then(set_layer_time);
}

layer_writer::result layer_writer::write_batch() {
  for (const auto& stored : std::exchange(batch_, {}))
    if (auto replaced = add_placeholder(stored); !replaced) return replaced;
  auto done = write_layers();
  if (view_.lease->is_revoked)
    return tl::unexpected(make_error(
        errc::unavailable, "the VM was started, migrated or changed before its disks were read"));
  if (done && pending_.empty()) return finish();
  view_.lease->is_revocable = true;  // an upload takes too long for the VM to wait
  return done;
}

layer_writer::result layer_writer::write_layers() {
  const auto limit = std::min(batch_max_bytes, settings_.free_bytes / 4);
  for (std::uint64_t copied = 0; !pending_.empty(); pending_.pop_front()) {
    auto& from = pending_.front();
    for (; from.next_piece < from.plan.disk.pieces_size(); ++from.next_piece) {
      const auto& piece = from.plan.disk.pieces(from.next_piece);
      if (*piece.generations().rbegin() != index_.generation()) continue;
      if (copied != 0 && copied + layer_bytes(*piece.ranges().rbegin()) > limit) return {};
      const auto taken = write_layer(from, piece);
      if (!taken) return tl::unexpected(taken.error());
      copied += *taken;
    }
    if (auto intact = from.view.check(); !intact) return intact;
  }
  return {};
}

/// Returns the space that the layer takes.
tl::expected<std::uint64_t, error> layer_writer::write_layer(pending_disk& from,
                                                             const pb::BackupIndex::Piece& piece) {
  const auto ranges = *piece.ranges().rbegin();
  const auto& file = batch_.emplace_back(
      layer{settings_.directory + "/" +
                layer_file(from.plan.disk.name(), piece.number(), index_.generation()),
            layer_bytes(ranges)});
  const auto fd = create_layer(file.path, file.bytes);
  if (!fd) return tl::unexpected(fd.error());
  const auto header = from.plan.header_of(piece);
  const auto report = [this](std::uint64_t done) {
    settings_.progress(done_bytes_ + done, read_bytes_);
  };
  const auto copied =
      write_at(fd->get(), 0, std::as_bytes(std::span{header}), "cannot write a layer")
          .and_then([&] {
            return from.view.copy(
                placements_of(header, std::uint64_t{piece.number()} * piece_ranges), fd->get(),
                report);
          });
  done_bytes_ += ranges * range_bytes;
  return copied ? set_layer_time(*fd).map([&] { return *copied; }) : copied;
}

layer_writer::result layer_writer::finish() {
  auto done = view_.confirm ? view_.confirm() : result{};
  view_ = {};
  const auto write = [this](const char* name, std::string_view content) {
    return write_file(settings_.directory + "/" + name, content, false);
  };
  return done.and_then([&] { return write(index_file, index_.SerializeAsString()); }).and_then([&] {
    return write(unpack_file, unpack_script());
  });
}

}  // namespace blixard::backups
