#include "runtime/backups/restore/layer_reader.hpp"

#include <fcntl.h>

#include <algorithm>
#include <filesystem>
#include <mutex>
#include <span>
#include <thread>
#include <vector>

#include "messages/domain/error_details.hpp"
#include "messages/limits.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/formats/bytes.hpp"
#include "runtime/formats/tar_header.hpp"

namespace blixard::backups {
namespace {

constexpr std::size_t tar_block_bytes = formats::sector_bytes;
/// Each restic process needs half a second to derive its key, so less data is fetched by one.
constexpr std::uint64_t parallel_min_bytes = 512 * limits::MiB;

tl::unexpected<failure> malformed(const std::string& what) {
  return tl::unexpected(failure{make_error(errc::invalid_state, "the backup is damaged: " + what,
                                           {}, {.cause = error_cause::malformed_backup}),
                                problem::damaged});
}

store::done fetch_directory(const stored_disk& disk, const std::string& directory, int fd,
                            const std::function<bool(std::size_t)>& on_bytes) {
  layer_reader reader{fd, disk.disk_bytes};
  store::done unpacked;
  const auto dumped = disk.from.stream(disk.backup, directory, [&](std::string_view bytes) {
    unpacked = reader.add(bytes);
    return unpacked && on_bytes(bytes.size());
  });
  return !unpacked ? unpacked : dumped ? reader.end() : dumped;
}

}  // namespace

store::done layer_reader::add(std::string_view bytes) {
  while (!bytes.empty()) {
    auto next = bytes.substr(0, part_bytes_ - partial_.size());
    bytes.remove_prefix(next.size());
    if (part_ == part::skipped) {
      if ((part_bytes_ -= next.size()) == 0) expect(part::tar_header, tar_block_bytes);
      continue;
    }
    if (next.size() != part_bytes_) next = partial_.append(next);
    if (next.size() != part_bytes_) break;
    if (auto taken = take(next); !taken) return taken;
    partial_.clear();
  }
  return {};
}

store::done layer_reader::end() const {
  if (part_ == part::tar_header && partial_.empty()) return {};
  return malformed("a layer is incomplete");
}

store::done layer_reader::take(std::string_view whole) {
  if (part_ == part::tar_header) return take_tar_header(whole);
  return part_ == part::layer_header ? take_layer_header(whole) : take_range(whole);
}

void layer_reader::expect(part next, std::uint64_t bytes) {
  part_ = next;
  part_bytes_ = bytes;
}

/// Skips everything but regular files. The archive ends with blocks of zeroes.
store::done layer_reader::take_tar_header(std::string_view header) {
  if (formats::is_tar_end(header)) return {};
  const auto entry = formats::parse_tar_header(header);
  if (!entry) return malformed("it has an invalid tar header");
  const auto size = entry->bytes;
  if (!entry->is_file()) {
    if (size != 0) expect(part::skipped, formats::whole_sectors(size));
    return {};
  }
  const std::filesystem::path path{entry->name};
  const auto piece = parse_unsigned(path.parent_path().filename().string());
  if (!piece || *piece >= piece_count_of(disk_bytes_) || size < piece_ranges)
    return malformed("it has a file that is not a layer of the disk");
  if (*piece == piece_ && path.filename().string() <= layer_name_)
    return malformed("its layers are out of order");
  if (*piece != piece_) known_.reset();
  piece_ = *piece;
  layer_name_ = path.filename().string();
  layer_size_ = size;
  expect(part::layer_header, piece_ranges);
  return {};
}

store::done layer_reader::take_layer_header(std::string_view header) {
  const auto count = [&](char c) {
    return static_cast<std::uint32_t>(std::ranges::count(header, c));
  };
  if (count(data_range) + count(zero_range) + count(unchanged_range) != piece_ranges ||
      layer_bytes(count(data_range)) != layer_size_)
    return malformed("a layer has an invalid header");
  header_ = header;
  for (std::size_t i = 0; i < piece_ranges; ++i)
    if (header[i] == zero_range) known_.set(i);
  expect_range(0);
  return {};
}

void layer_reader::expect_range(std::size_t from) {
  range_ = header_.find(data_range, from);
  if (range_ != std::string::npos) return expect(part::range, range_bytes);
  // Start the writeback, so that the final sync is short.
  ::sync_file_range(fd_, static_cast<off_t>(piece_ * piece_bytes), piece_bytes,
                    SYNC_FILE_RANGE_WRITE);
  expect(part::tar_header, tar_block_bytes);
}

store::done layer_reader::take_range(std::string_view data) {
  const auto offset = piece_ * piece_bytes + range_ * range_bytes;
  if (!known_[range_] && offset < disk_bytes_)
    if (const auto written = write_into_hole(fd_, offset, data.substr(0, disk_bytes_ - offset));
        !written)
      return tl::unexpected(failure{written.error()});
  known_.set(range_);
  expect_range(range_ + 1);
  return {};
}

store::done fetch_piece(const stored_disk& disk, std::uint32_t piece, int fd,
                        std::atomic<std::uint64_t>& received) {
  return fetch_directory(disk, piece_directory(disk.name, piece), fd, [&](std::size_t bytes) {
    received += bytes;
    return true;
  });
}

store::done fetch_disk(const stored_disk& disk, std::uint64_t stored_bytes, int fd,
                       std::atomic<std::uint64_t>& received) {
  std::atomic<bool> has_failed{false};
  const auto on_bytes = [&](std::size_t bytes) {
    received += bytes;
    return !has_failed;
  };
  if (stored_bytes < parallel_min_bytes)
    return fetch_directory(disk, disk_directory(disk.name), fd, on_bytes);
  // A small read fills restic's cache. Otherwise the lanes would all download the index at once.
  if (const auto read = disk.from.read(disk.backup, manifest_file(disk.backup)); !read)
    return tl::unexpected(read.error());
  std::atomic<std::uint32_t> next_lane{0};
  store::done outcome;  // written by the first thread that fails
  const auto fetch_lanes = [&] {
    for (auto lane = next_lane++; lane < lane_count && !has_failed; lane = next_lane++)
      if (auto done = fetch_directory(disk, lane_directory(disk.name, lane), fd, on_bytes);
          !done && !has_failed.exchange(true))
        outcome = std::move(done);
  };
  const auto threads = std::clamp(std::thread::hardware_concurrency(), lane_count / 2, lane_count);
  worker helpers{"blixard-restore", {.threads = threads - 1}};
  // If a helper does not start, the others fetch its lanes.
  for (auto i = 1U; i < threads; ++i) (void)helpers.start(fetch_lanes);
  fetch_lanes();
  helpers.stop();
  return outcome;
}

}  // namespace blixard::backups
