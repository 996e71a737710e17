// Reads, writes and copies sparse files, in time proportional to their data
// and not to their size. A file whose file system cannot report holes counts as all data.
#pragma once

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/limits.hpp"

namespace blixard {

/// Returns the offset of the first byte at or after `offset` that is not in a hole, or UINT64_MAX
/// if there is no such byte.
[[nodiscard]] inline std::uint64_t next_data(int fd, std::uint64_t offset) noexcept {
  const auto at = ::lseek(fd, static_cast<off_t>(offset), SEEK_DATA);
  if (at >= 0) return static_cast<std::uint64_t>(at);
  return errno == ENXIO ? UINT64_MAX : offset;
}

/// Returns the start of the first hole at or after `offset`, but at most `size`.
[[nodiscard]] inline std::uint64_t next_hole(int fd, std::uint64_t offset,
                                             std::uint64_t size) noexcept {
  const auto at = ::lseek(fd, static_cast<off_t>(offset), SEEK_HOLE);
  return at < 0 ? size : std::min(size, static_cast<std::uint64_t>(at));
}

/// Returns the space that a file occupies, or 0 if it does not exist.
[[nodiscard]] std::uint64_t allocated_bytes_of(const std::string& path);
/// Like allocated_bytes_of(), without the blocks that the file shares with others through reflinks.
/// Takes time proportional to the number of extents.
[[nodiscard]] std::uint64_t unshared_bytes_of(const std::string& path);

inline constexpr std::uint64_t sparse_chunk_bytes = limits::MiB;

struct file_extent {
  std::uint64_t begin = 0;
  std::uint64_t end = 0;
};

/// Calls `f(extent)` for each chunk of the file's data, in order, skipping holes.
template <class F>
tl::expected<void, error> for_each_chunk(int fd, std::uint64_t size, F&& f) {
  for (auto at = next_data(fd, 0); at < size; at = next_data(fd, at))
    for (const auto end = std::max(at + 1, next_hole(fd, at, size)); at < end;) {
      const file_extent chunk{at, std::min(at + sparse_chunk_bytes, end)};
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
