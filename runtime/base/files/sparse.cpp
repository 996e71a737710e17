#include "runtime/base/files/sparse.hpp"

#include <fcntl.h>
#include <linux/fiemap.h>
#include <linux/fs.h>
#include <sys/ioctl.h>
#include <sys/stat.h>

#include <array>
#include <cstring>
#include <span>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/base/faults/fault.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"

namespace blixard {
namespace {

using checked = tl::expected<void, error>;

constexpr std::size_t hole_min_bytes = 64 * limits::KiB;
constexpr std::array<char, hole_min_bytes> zero_block{};

checked write_whole(int fd, std::uint64_t offset, std::string_view bytes) {
  return write_at(fd, offset, bytes, "cannot write a file");
}

/// Copies through a buffer. Used across file systems and if copy_file_range() is unsupported.
checked copy_range_buffered(int from, int to, file_extent what, const std::string& name) {
  std::string buffer(sparse_chunk_bytes, '\0');
  for (auto at = what.begin; at < what.end;) {
    const auto length = std::min(sparse_chunk_bytes, what.end - at);
    const std::span chunk{buffer.data(), length};
    const auto failure = "cannot read the source of " + name;
    if (auto ok = read_at(from, at, std::as_writable_bytes(chunk), failure); !ok) return ok;
    const std::string_view got{chunk.data(), chunk.size()};
    if (auto written = write_sparse(to, at, got); !written) return written;
    at += got.size();
  }
  return {};
}

checked copy_range(int from, int to, file_extent what, const std::string& name) {
  for (const int code :
       {BLIXARD_FILE_FAULT("file.read", from), BLIXARD_FILE_FAULT("file.write", to)})
    if (code != 0) return tl::unexpected(system_error("cannot copy to " + name, code));
  auto in = static_cast<off_t>(what.begin);
  auto out = in;
  while (static_cast<std::uint64_t>(in) < what.end) {
    const auto left = what.end - static_cast<std::uint64_t>(in);
    const auto n = ::copy_file_range(from, &in, to, &out, left, 0);
    if (n > 0 || (n < 0 && errno == EINTR)) continue;
    if (n == 0)
      return tl::unexpected(
          make_error(errc::internal, "the source of " + name + " was truncated during the copy"));
    if (errno == EXDEV || errno == EINVAL || errno == ENOSYS || errno == EOPNOTSUPP)
      return copy_range_buffered(from, to, {static_cast<std::uint64_t>(in), what.end}, name);
    return tl::unexpected(system_error("cannot copy to " + name));
  }
  return {};
}

}  // namespace

std::uint64_t allocated_bytes_of(const std::string& path) {
  constexpr std::uint64_t unit_bytes = 512;  // the unit of st_blocks on every file system
  struct stat file {};
  if (::stat(path.c_str(), &file) != 0) return 0;
  return static_cast<std::uint64_t>(file.st_blocks) * unit_bytes;
}

std::uint64_t unshared_bytes_of(const std::string& path) {
  constexpr std::uint32_t extents_per_call = 1024;
  const unique_fd fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  std::vector<std::uint64_t> memory((sizeof(fiemap) + extents_per_call * sizeof(fiemap_extent)) /
                                    sizeof(std::uint64_t));
  auto* const map = reinterpret_cast<fiemap*>(memory.data());
  std::uint64_t out = 0;
  do {
    map->fm_length = FIEMAP_MAX_OFFSET - map->fm_start;
    map->fm_extent_count = extents_per_call;
    if (::ioctl(fd.get(), FS_IOC_FIEMAP, map) != 0) return allocated_bytes_of(path);
    for (const auto& one : std::span{&map->fm_extents[0], map->fm_mapped_extents}) {
      if ((one.fe_flags & FIEMAP_EXTENT_SHARED) == 0) out += one.fe_length;
      map->fm_start = one.fe_logical + one.fe_length;
    }
  } while (map->fm_mapped_extents == extents_per_call);
  return out;
}

void write_back::written(std::uint64_t end) {
  if (end < done_ + batch_bytes) return;
  ::sync_file_range(fd_, static_cast<off_t>(done_), static_cast<off_t>(end - done_),
                    SYNC_FILE_RANGE_WRITE);
  done_ = end;
}

checked copy_sparse_file(const std::string& from, const std::string& to,
                         const std::function<bool(std::uint64_t)>& progress) {
  const unique_fd in{::open(from.c_str(), O_RDONLY | O_CLOEXEC)};
  if (!in) return tl::unexpected(system_error("cannot read " + from));
  const unique_fd out{::open(to.c_str(), O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600)};
  if (!out) return tl::unexpected(system_error("cannot create " + to));
  if (::ioctl(out.get(), FICLONE, in.get()) == 0) return {};
  struct stat info {};
  if (::fstat(in.get(), &info) != 0 || ::ftruncate(out.get(), info.st_size) != 0)
    return tl::unexpected(system_error("cannot set the size of " + to));
  write_back early{out.get()};
  return for_each_chunk(in.get(), static_cast<std::uint64_t>(info.st_size), [&](file_extent e) {
    return copy_range(in.get(), out.get(), e, to).and_then([&]() -> checked {
      early.written(e.end);
      if (progress(e.end)) return {};
      return tl::unexpected(make_error(errc::unavailable, "the node is stopping", "try again"));
    });
  });
}

checked write_into_hole(int fd, std::uint64_t offset, std::string_view bytes) {
  constexpr std::size_t block_bytes = 4 * limits::KiB;
  std::size_t begin = 0;  // start of the bytes that are not written yet
  for (std::size_t at = 0; at < bytes.size(); at += block_bytes) {
    const auto length = std::min(block_bytes, bytes.size() - at);
    if (std::memcmp(bytes.data() + at, zero_block.data(), length) != 0) continue;
    if (auto ok = write_whole(fd, offset + begin, bytes.substr(begin, at - begin)); !ok) return ok;
    begin = at + length;
  }
  return write_whole(fd, offset + begin, bytes.substr(begin));
}

checked write_sparse(int fd, std::uint64_t offset, std::string_view bytes) {
  struct stat info {};
  if (::fstat(fd, &info) != 0) return tl::unexpected(system_error("cannot get the size of a file"));
  const auto size = static_cast<std::uint64_t>(info.st_size);
  const auto end = offset + bytes.size();
  std::size_t begin = 0;  // start of the bytes that are not written yet
  for (std::size_t at = 0; at < bytes.size();) {
    // Align the blocks with file offsets, so that skipped blocks become real holes.
    const auto length =
        std::min<std::size_t>(bytes.size() - at, hole_min_bytes - (offset + at) % hole_min_bytes);
    const bool is_hole =
        offset + at >= size && std::memcmp(bytes.data() + at, zero_block.data(), length) == 0;
    if (is_hole) {
      if (auto ok = write_whole(fd, offset + begin, bytes.substr(begin, at - begin)); !ok)
        return ok;
      begin = at + length;
    }
    at += length;
  }
  if (auto ok = write_whole(fd, offset + begin, bytes.substr(begin)); !ok) return ok;
  if (end > size && ::fstat(fd, &info) == 0 && static_cast<std::uint64_t>(info.st_size) < end &&
      ::ftruncate(fd, static_cast<off_t>(end)) != 0)
    return tl::unexpected(system_error("cannot set the size of a file"));
  return {};
}

}  // namespace blixard
