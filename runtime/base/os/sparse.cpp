#include "runtime/base/os/sparse.hpp"

#include <fcntl.h>
#include <linux/fs.h>
#include <sys/ioctl.h>
#include <sys/stat.h>

#include <array>
#include <cstring>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/system.hpp"

namespace blixard {
namespace {

using checked = tl::expected<void, error>;

constexpr std::size_t hole_min_bytes = 64 * limits::KiB;
constexpr std::array<char, hole_min_bytes> zero_block{};

checked write_whole(int fd, std::uint64_t offset, std::string_view bytes) {
  while (!bytes.empty()) {
    const auto n = ::pwrite(fd, bytes.data(), bytes.size(), static_cast<off_t>(offset));
    if (n < 0 && errno != EINTR) return tl::unexpected(system_error("cannot write a file"));
    if (n <= 0) continue;
    bytes.remove_prefix(static_cast<std::size_t>(n));
    offset += static_cast<std::uint64_t>(n);
  }
  return {};
}

/// Copies through a buffer. Used across file systems and if copy_file_range() is unsupported.
checked copy_range_buffered(int from, int to, file_extent what, const std::string& name) {
  std::string buffer(sparse_chunk_bytes, '\0');
  for (auto at = what.begin; at < what.end;) {
    const auto length = std::min(sparse_chunk_bytes, what.end - at);
    const auto n = ::pread(from, buffer.data(), length, static_cast<off_t>(at));
    if (n < 0 && errno == EINTR) continue;
    if (n <= 0)
      return tl::unexpected(
          system_error("cannot read the source of " + name, n == 0 ? EIO : errno));
    const std::string_view got{buffer.data(), static_cast<std::size_t>(n)};
    if (auto written = write_sparse(to, at, got); !written) return written;
    at += got.size();
  }
  return {};
}

checked copy_range(int from, int to, file_extent what, const std::string& name) {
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
