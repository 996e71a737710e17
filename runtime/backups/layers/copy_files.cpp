#include "runtime/backups/layers/copy_files.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <bitset>
#include <span>

#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/checksums.hpp"
#include "runtime/disks/files/extents.hpp"
#include "runtime/disks/pools/pool_files.hpp"

namespace blixard::backups {
namespace {

constexpr const char* sums_suffix = ".sums";
constexpr const char* cannot_write_copy = "cannot write a copy";
using piece_sums = std::array<std::uint64_t, piece_ranges>;

/// The part of a range beyond the disk's end counts as zeroes.
std::uint64_t sum_of_range(std::span<std::byte> range, std::size_t used) {
  std::ranges::fill(range.subspan(used), std::byte{0});
  return disks::block_sum_of(range) ^ disks::block_sum_of_hole();
}

tl::expected<void, error> read_sums(int fd, std::uint32_t piece, piece_sums& into) {
  return read_at(fd, piece * sizeof into, std::as_writable_bytes(std::span{into}),
                 "cannot read the checksums of a copy");
}

tl::expected<unique_fd, error> clone_file(const std::string& path, const std::string& base,
                                          std::uint64_t bytes,
                                          const std::function<bool()>& should_continue) {
  if (!base.empty())
    if (auto copied = copy_sparse_file(base, path, [&](auto) { return should_continue(); });
        !copied)
      return tl::unexpected(copied.error());
  unique_fd fd{::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600)};
  if (fd && ::ftruncate(fd.get(), static_cast<off_t>(bytes)) == 0) return fd;
  return tl::unexpected(system_error("cannot create " + path));
}

bool is_piece_intact(int disk, std::uint64_t bytes, std::uint32_t piece, const piece_sums& sums) {
  const auto begin = piece * piece_bytes;
  ::posix_fadvise(disk, static_cast<off_t>(begin), piece_bytes, POSIX_FADV_DONTNEED);
  std::vector<std::byte> range(range_bytes);
  for (std::uint64_t i = 0, at = begin; i < piece_ranges && at < bytes; ++i, at += range_bytes) {
    if (sums[i] == 0 && next_possible_data(disk, at) >= at + range_bytes) continue;
    const auto used = std::min(range_bytes, bytes - at);
    if (!read_at(disk, at, std::span{range}.first(used)) || sum_of_range(range, used) != sums[i])
      return false;
  }
  return true;
}

}  // namespace

std::string copies_directory(const std::string& data_dir, const std::string& pool) {
  return disks::pool_root(data_dir, pool) + "/copies";
}

std::string directory_of_copy(const std::string& data_dir, const pb::StandbyCopy& copy, int file) {
  return copies_directory(data_dir, copy.pools(file)) + "/" + copy.directory();
}

struct copy_writer::piece_state {
  std::uint64_t offset = 0;
  piece_sums sums{};
  std::bitset<piece_ranges> has_data;  // from a layer
  std::bitset<piece_ranges> is_zero;
};

tl::expected<copy_writer, error> copy_writer::create(const std::string& path,
                                                     const std::string& base, std::uint64_t bytes,
                                                     const std::function<bool()>& should_continue) {
  auto disk = clone_file(path, base, bytes, should_continue);
  if (!disk) return tl::unexpected(disk.error());
  return clone_file(path + sums_suffix, base.empty() ? base : base + sums_suffix,
                    piece_count_of(bytes) * sizeof(piece_sums), should_continue)
      .map([&](unique_fd sums) {
        copy_writer out;
        out.disk_ = std::move(*disk);
        out.sums_ = std::move(sums);
        out.bytes_ = bytes;
        return out;
      });
}

copy_writer::result copy_writer::apply_layer(const std::string& path, piece_state& piece) const {
  const unique_fd layer{::open(path.c_str(), O_RDONLY | O_NOFOLLOW | O_CLOEXEC)};
  if (!layer) return tl::unexpected(system_error("cannot open " + path));
  const auto header = read_text_at(layer.get(), 0, piece_ranges, "cannot read a layer");
  if (!header) return tl::unexpected(header.error());
  const auto data_ranges = static_cast<std::uint32_t>(std::ranges::count(*header, data_range));
  if (header->find_first_not_of({data_range, zero_range, unchanged_range}) != std::string::npos ||
      ::lseek(layer.get(), 0, SEEK_END) != static_cast<off_t>(layer_bytes(data_ranges)))
    return tl::unexpected(
        make_error(errc::invalid_state, "the backup is damaged: a layer has an invalid header"));
  std::vector<std::byte> range(range_bytes);
  for (std::uint32_t i = 0, place = 0; i < piece_ranges; ++i) {
    const char letter = (*header)[i];
    const auto from = layer_bytes(letter == data_range ? place++ : 0);
    const auto at = piece.offset + i * range_bytes;
    if (letter == unchanged_range || piece.has_data[i] || piece.is_zero[i] || at >= bytes_)
      continue;
    (letter == data_range ? piece.has_data : piece.is_zero).set(i);
    if (letter != data_range) continue;
    const auto data = std::span{range}.first(std::min(range_bytes, bytes_ - at));
    const auto written = read_at(layer.get(), from, data, "cannot read a layer").and_then([&] {
      return disks::write_differences(disk_.get(), at, data);
    });
    if (!written) return written;
    piece.sums[i] = sum_of_range(range, data.size());
  }
  return {};
}

copy_writer::result copy_writer::apply(const piece_update& update,
                                       const std::vector<std::string>& files) {
  piece_state piece{.offset = update.number * piece_bytes};
  auto done = update.starts_over ? result{} : read_sums(sums_.get(), update.number, piece.sums);
  for (const auto& path : files)
    if (done) done = apply_layer(path, piece);
  const auto zeroes = update.starts_over ? ~piece.has_data : piece.is_zero;
  for (std::uint32_t i = 0; done && i < piece_ranges; ++i) {
    const auto begin = piece.offset + i * range_bytes;
    for (; i < piece_ranges && zeroes[i]; ++i) piece.sums[i] = 0;
    const auto end = std::min(piece.offset + i * range_bytes, bytes_);
    if (const int code = begin < end ? disks::zero_extent(disk_.get(), begin, end - begin) : 0)
      done = tl::unexpected(system_error(cannot_write_copy, code));
  }
  return done.and_then([&] {
    return write_at(sums_.get(), update.number * sizeof piece.sums,
                    std::as_bytes(std::span{piece.sums}), cannot_write_copy);
  });
}

copy_writer::result copy_writer::sync() const {
  return sync_data(disk_.get(), cannot_write_copy).and_then([this] {
    return sync_data(sums_.get(), cannot_write_copy);
  });
}

tl::expected<std::set<std::uint32_t>, error> damaged_pieces(
    const std::string& path, std::uint64_t bytes,
    const std::function<bool(std::uint32_t)>& is_wanted,
    const std::function<bool()>& should_continue) {
  const auto sums_path = path + sums_suffix;
  const unique_fd disk{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  const unique_fd sums_file{disk ? ::open(sums_path.c_str(), O_RDONLY | O_CLOEXEC) : -1};
  if (const int code = errno; !sums_file && code != ENOENT && !is_data_error(code))
    return tl::unexpected(system_error("cannot check the copy " + path, code));
  std::set<std::uint32_t> out;
  piece_sums sums{};
  for (std::uint32_t piece = 0; piece < piece_count_of(bytes) && should_continue(); ++piece)
    if (is_wanted(piece) && !(read_sums(sums_file.get(), piece, sums) &&
                              is_piece_intact(disk.get(), bytes, piece, sums)))
      out.insert(piece);
  return out;
}

}  // namespace blixard::backups
