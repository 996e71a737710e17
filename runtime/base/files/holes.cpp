// The functions of sparse.hpp that find a file's holes.
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <string>
#include <utility>

#include "messages/unique_fd.hpp"
#include "runtime/base/faults/fault.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/unix_time.hpp"

namespace blixard {
namespace {

/// ZFS commits by itself every 5 s, and may need as long again to finish.
constexpr std::int64_t zfs_commits_within_ms = 10'000;

/// ZFS also has to commit a new access time, which version 2.1 sets at every read by default.
std::int64_t last_change_ns(int fd) noexcept {
  struct stat file {};
  (void)::fstat(fd, &file);
  const auto in_ns = [](timespec time) { return time.tv_sec * 1'000'000'000 + time.tv_nsec; };
  return std::max(in_ns(file.st_ctim), in_ns(file.st_atim));
}

off_t seek(int fd, std::uint64_t offset, int whence) noexcept {
  (void)BLIXARD_FILE_FAULT("file.seek", fd);
  return ::lseek(fd, static_cast<off_t>(offset), whence);
}

bool do_zeroes_follow(int fd, std::uint64_t offset) {
  const auto bytes = read_text_at(fd, offset, sparse_chunk_bytes, {});
  return bytes && bytes->find_first_not_of('\0') == std::string::npos;
}

/// Returns is_on_zfs(). If so, also keeps the caller's own reads from changing the file.
bool prepare_for_zfs(int fd) noexcept {
  if (!is_on_zfs(fd)) return false;
  (void)::fcntl(fd, F_SETFL, ::fcntl(fd, F_GETFL) | O_NOATIME);
  return true;
}

}  // namespace

bool is_on_zfs(int fd) noexcept {
  constexpr long zfs_magic = 0x2FC12FC1;
  struct statfs system {};
  return BLIXARD_FILE_FAULT("file.is_on_zfs", fd) != 0 ||
         (::fstatfs(fd, &system) == 0 && system.f_type == zfs_magic);
}

bool reports_holes_cheaply(int fd) noexcept {
  return !prepare_for_zfs(fd) ||
         std::abs(host_time_ms() - last_change_ns(fd) / 1'000'000) > zfs_commits_within_ms;
}

std::uint64_t next_data(int fd, std::uint64_t offset) noexcept {
  const auto at = seek(fd, offset, SEEK_DATA);
  if (at >= 0) return static_cast<std::uint64_t>(at);
  return errno == ENXIO ? UINT64_MAX : offset;
}

std::uint64_t next_possible_data(int fd, std::uint64_t offset) noexcept {
  return reports_holes_cheaply(fd) ? next_data(fd, offset) : offset;
}

std::uint64_t skip_holes(int fd, std::uint64_t offset, std::uint64_t step_bytes) {
  const bool asks = reports_holes_cheaply(fd) || (offset % costly_seek_stride_bytes < step_bytes &&
                                                  do_zeroes_follow(fd, offset));
  return asks ? next_data(fd, offset) : offset;
}

std::uint64_t next_hole(int fd, std::uint64_t offset, std::uint64_t size) noexcept {
  const auto at = seek(fd, offset, SEEK_HOLE);
  return at < 0 ? size : std::min(size, static_cast<std::uint64_t>(at));
}

data_extents::data_extents(int fd, file_extent part) noexcept
    : fd_(fd),
      left_(part),
      is_on_zfs_(prepare_for_zfs(fd)),
      is_all_data_(is_on_zfs_ && part.begin != 0 &&
                   part.end - part.begin < costly_seek_stride_bytes && !reports_holes_cheaply(fd)),
      changed_ns_(is_on_zfs_ ? last_change_ns(fd) : 0) {}

/// After each change, a stride counts as data. It doubles unless it is followed by a longer hole,
/// so the commits grow with the number of long holes, and only logarithmically with the data.
std::optional<file_extent> data_extents::next() noexcept {
  if (left_.begin >= left_.end) return std::nullopt;
  if (is_all_data_) return std::exchange(left_, {});
  const auto begin = next_data(fd_, left_.begin);
  if (begin >= left_.end) return std::nullopt;
  if (begin - left_.begin > stride_bytes_) stride_bytes_ = costly_seek_stride_bytes;
  const auto changed_ns = is_on_zfs_ ? last_change_ns(fd_) : 0;
  if (std::exchange(changed_ns_, changed_ns) == changed_ns) {
    left_.begin = std::max(begin + 1, next_hole(fd_, begin, left_.end));
  } else {
    left_.begin = begin + std::min(stride_bytes_, left_.end - begin);
    stride_bytes_ *= 2;
  }
  return file_extent{begin, left_.begin};
}

bool has_any_data(const std::string& path) {
  // More than an empty file's metadata settles it, without asking a running guest's file.
  const auto allocated = allocated_bytes_of(path);
  if (allocated == 0 || allocated >= sparse_chunk_bytes) return allocated != 0;
  const unique_fd fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  return !fd || next_data(fd.get(), 0) != UINT64_MAX;
}

}  // namespace blixard
