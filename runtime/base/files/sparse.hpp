// Reads, writes and copies sparse files, in time proportional to their data
// and not to their size. A file whose file system cannot report holes counts as all data.
//
// ZFS reports the holes of a recently changed file only after it has committed the whole pool, and
// holds back the file's writers meanwhile. So use next_data() only on a file that nothing writes
// to, where that happens once. The other functions ask rarely, and take some holes for data.
#pragma once

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/limits.hpp"

namespace blixard {

struct file_extent {
  std::uint64_t begin = 0;
  std::uint64_t end = 0;
};

/// On ZFS, a pass over a changing file covers at least this much between two questions. Reading
/// that many zeroes takes about as long as a commit.
inline constexpr std::uint64_t costly_seek_stride_bytes = 64 * limits::MiB;

[[nodiscard]] bool is_on_zfs(int fd) noexcept;
/// Returns false if asking for the file's holes now would probably commit a ZFS pool.
[[nodiscard]] bool reports_holes_cheaply(int fd) noexcept;

/// Returns the offset of the first byte at or after `offset` that is not in a hole, or UINT64_MAX
/// if there is no such byte.
[[nodiscard]] std::uint64_t next_data(int fd, std::uint64_t offset) noexcept;
/// Like next_data(), but returns `offset` if the answer would not be cheap.
[[nodiscard]] std::uint64_t next_possible_data(int fd, std::uint64_t offset) noexcept;
/// Like next_possible_data(), for a pass that has just advanced to `offset` by `step_bytes`. It
/// also pays for the answer if the pass has reached a multiple of the stride, and zeroes follow.
/// Passes with equal steps over two replicas therefore skip a hole at the same offset.
[[nodiscard]] std::uint64_t skip_holes(int fd, std::uint64_t offset, std::uint64_t step_bytes);
/// Returns the start of the first hole at or after `offset`, but at most `size`. It costs as much
/// as next_data().
[[nodiscard]] std::uint64_t next_hole(int fd, std::uint64_t offset, std::uint64_t size) noexcept;

/// Lists the extents of data in a part of a file, in order. They include some holes if the file is
/// on ZFS and changes meanwhile, or has just changed and `part` is a short one after its start.
class data_extents {
 public:
  data_extents(int fd, file_extent part) noexcept;
  [[nodiscard]] std::optional<file_extent> next() noexcept;
  void skip_to(std::uint64_t offset) noexcept { left_.begin = offset; }

 private:
  const int fd_;
  file_extent left_;
  const bool is_on_zfs_;
  const bool is_all_data_;
  std::int64_t changed_ns_;  // when the file had last changed, as of the previous extent
  std::uint64_t stride_bytes_ = costly_seek_stride_bytes;
};

/// Returns false if the file is missing or has only holes. Its number of blocks cannot tell: ZFS
/// counts one for an empty file, and counts new data only seconds later.
[[nodiscard]] bool has_any_data(const std::string& path);
/// Returns the space that a file occupies, or 0 if it does not exist.
[[nodiscard]] std::uint64_t allocated_bytes_of(const std::string& path);
/// Like allocated_bytes_of(), without the blocks that the file shares with others through reflinks.
/// Takes time proportional to the number of extents.
[[nodiscard]] std::uint64_t unshared_bytes_of(const std::string& path);

inline constexpr std::uint64_t sparse_chunk_bytes = limits::MiB;

/// Calls `f(extent)` for each chunk of the file's data, in order, skipping holes.
template <class F>
tl::expected<void, error> for_each_chunk(int fd, std::uint64_t size, F&& f) {
  for (data_extents all{fd, {0, size}}; const auto data = all.next();)
    for (auto at = data->begin; at < data->end;) {
      const file_extent chunk{at, std::min(at + sparse_chunk_bytes, data->end)};
      if (auto ok = f(chunk); !ok) return ok;
      at = chunk.end;
    }
  return {};
}

/// Starts kernel writeback while a file is being written, so that the final sync is short.
class write_back {
 public:
  explicit write_back(int fd, std::uint64_t begin = 0) : fd_(fd), done_(begin) {}
  /// Reports that the file has been written sequentially up to `end`.
  void written(std::uint64_t end);

 private:
  static constexpr std::uint64_t batch_bytes = 16 * limits::MiB;
  const int fd_;
  std::uint64_t done_;
};

/// Copies a file and preserves its holes, using a reflink if the file system supports it. The copy
/// is not synced. `progress` gets the offset after each chunk. Errors: those of system_error;
/// unavailable if `progress` returns false.
[[nodiscard]] tl::expected<void, error> copy_sparse_file(
    const std::string& from, const std::string& to,
    const std::function<bool(std::uint64_t)>& progress);
/// Writes `bytes` into a hole, which their zero blocks stay. Errors: those of system_error.
[[nodiscard]] tl::expected<void, error> write_into_hole(int fd, std::uint64_t offset,
                                                        std::string_view bytes);
/// Writes `bytes` at `offset`, but skips zero blocks beyond the current end of the file. Extends
/// the file to cover all of `bytes`. Errors: those of system_error.
[[nodiscard]] tl::expected<void, error> write_sparse(int fd, std::uint64_t offset,
                                                     std::string_view bytes);

}  // namespace blixard
