// The real file system. Wraps libc calls and converts each error into a storage_error that includes
// the path.
#include <dirent.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <climits>
#include <cstring>
#include <random>
#include <span>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/base/faults/fault.hpp"
#include "runtime/base/os/background.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/consensus/storage/file_system.hpp"

namespace blixard::storage {
namespace {

constexpr std::uint64_t fill_chunk_bytes = 1 << 20;
constexpr std::size_t staged_blocks = 256;  // the most that one direct write takes
constexpr std::uint64_t fill_max_bytes = 64 * fill_chunk_bytes;  // per call, which blocks

/// How long to wait for the lock. A forked child of a killed node holds the lock until it calls
/// exec.
constexpr std::chrono::seconds lock_wait{2};
constexpr std::chrono::milliseconds lock_retry{20};

tl::unexpected<storage_error> fail_sys(std::string_view what, const std::string& path) {
  return tl::unexpected(system_error(errno, what, path));
}

class posix_file final : public file {
 public:
  posix_file(unique_fd fd, std::string path) : fd_(std::move(fd)), path_(std::move(path)) {}

  result<std::size_t> pread(std::span<std::byte> into, std::uint64_t offset) override {
    (void)set_direct(false);
    std::size_t done = 0;
    while (done < into.size()) {
      const ssize_t n = ::pread(fd_.get(), into.data() + done, into.size() - done,
                                static_cast<off_t>(offset + done));
      if (n < 0 && errno == EINTR) continue;
      if (n < 0) return fail_sys("read", path_);
      if (n == 0) break;
      done += static_cast<std::size_t>(n);
    }
    return done;
  }

  result<void> pwritev(std::span<const iovec> buffers, std::uint64_t offset) override {
    (void)set_direct(false);
    tail_end_ = 0;
    return write_all(buffers, offset) ? result<void>{} : fail_sys("write", path_);
  }

  /// A file system refuses direct I/O with EINVAL, either as a whole or for this alignment.
  result<void> append(std::span<const iovec> buffers, std::uint64_t offset) override {
    if (refuses_direct_) return pwritev(buffers, offset);
    if (const auto head = offset % append_block_bytes; head != 0 && offset != tail_end_) {
      tail_end_ = 0;
      tail_.fill({});
      if (auto got = pread(std::span{tail_}.first(head), offset - head); !got)
        return tl::unexpected(got.error());
    }
    if (set_direct(true) && write_blocks(buffers, offset)) return {};
    tail_end_ = 0;
    refuses_direct_ = errno == EINVAL;
    return refuses_direct_ ? pwritev(buffers, offset) : fail_sys("write", path_);
  }

  result<void> sync() override {
    (void)BLIXARD_FILE_FAULT("store.sync", fd_.get());
    if (::fdatasync(fd_.get()) != 0) return fail_sys("sync", path_);
    return {};
  }
  result<void> truncate(std::uint64_t size) override {
    tail_end_ = 0;
    if (::ftruncate(fd_.get(), static_cast<off_t>(size)) != 0) return fail_sys("resize", path_);
    return {};
  }
  result<void> allocate(std::uint64_t size) override {
    struct stat before {};
    if (::fstat(fd_.get(), &before) != 0) return fail_sys("examine", path_);
    const auto at = static_cast<std::uint64_t>(before.st_size);
    if (::fallocate(fd_.get(), 0, 0, static_cast<off_t>(size)) != 0) {
      if (errno != EOPNOTSUPP && errno != ENOSYS) return fail_sys("allocate", path_);
    } else {
      struct stat now {};
      constexpr std::uint64_t block_bytes = 512;  // the unit of st_blocks
      if (::fstat(fd_.get(), &now) == 0 &&
          static_cast<std::uint64_t>(now.st_blocks) * block_bytes >= size)
        return {};
      // On ZFS, fallocate() succeeds without reserving any space.
      if (::ftruncate(fd_.get(), static_cast<off_t>(at)) != 0) return fail_sys("truncate", path_);
    }
    return fill(at, std::min(size, at + fill_max_bytes));
  }
  result<std::uint64_t> size() override {
    struct stat st {};
    if (::fstat(fd_.get(), &st) != 0) return fail_sys("examine", path_);
    return static_cast<std::uint64_t>(st.st_size);
  }
  void start_writeback(std::uint64_t offset, std::uint64_t size) override {
    // This is only a hint; the later sync reports any errors.
    (void)::sync_file_range(fd_.get(), static_cast<off_t>(offset), static_cast<off_t>(size),
                            SYNC_FILE_RANGE_WRITE);
  }
  file_identity identity() override { return identity_of(fd_.get()); }

 private:
  struct alignas(append_block_bytes) block {
    std::array<std::byte, append_block_bytes> bytes;
  };

  // These three return false and set errno if they fail.

  bool set_direct(bool wanted) {
    if (wanted != is_direct_ && ::fcntl(fd_.get(), F_SETFL, wanted ? O_DIRECT : 0) != 0)
      return false;
    is_direct_ = wanted;
    return true;
  }

  bool write_all(std::span<const iovec> buffers, std::uint64_t offset) {
    std::size_t skip = 0;  // bytes of the first buffer that are already written
    while (!buffers.empty()) {
      if (skip == buffers.front().iov_len) {
        buffers = buffers.subspan(1);
        skip = 0;
        continue;
      }
      const ssize_t n = skip > 0 ? write_rest(buffers.front(), skip, offset)
                                 : ::pwritev(fd_.get(), buffers.data(), batch(buffers.size()),
                                             static_cast<off_t>(offset));
      if (n < 0 && errno == EINTR) continue;
      if (n < 0) return false;
      offset += static_cast<std::uint64_t>(n);
      skip += static_cast<std::size_t>(n);
      while (!buffers.empty() && skip >= buffers.front().iov_len) {
        skip -= buffers.front().iov_len;
        buffers = buffers.subspan(1);
      }
    }
    return true;
  }

  /// Copies the buffers into aligned memory, which replaces the copy into the page cache.
  /// Precondition: `tail_` has the bytes of the first block that lie before `offset`.
  bool write_blocks(std::span<const iovec> buffers, std::uint64_t offset) {
    if (!staged_) staged_ = std::make_unique_for_overwrite<block[]>(staged_blocks);
    const auto staged = std::as_writable_bytes(std::span{staged_.get(), staged_blocks});
    std::size_t used = offset % append_block_bytes;
    std::uint64_t at = offset - used;
    std::copy_n(tail_.begin(), used, staged.begin());
    for (const iovec& buffer : buffers)
      for (std::span rest{static_cast<const std::byte*>(buffer.iov_base), buffer.iov_len};
           !rest.empty();) {
        const auto size = std::min(rest.size(), staged.size() - used);
        std::memcpy(staged.data() + used, rest.data(), size);
        rest = rest.subspan(size);
        if ((used += size) < staged.size()) continue;
        if (!write_all(std::array{iovec{staged.data(), used}}, at)) return false;
        at += std::exchange(used, 0);
      }
    const auto partial = used % append_block_bytes;
    const auto padding = partial == 0 ? 0 : append_block_bytes - partial;
    std::memset(staged.data() + used, 0, padding);
    if (offset < tail_end_) tail_end_ = 0;
    if (partial != 0) {
      std::memcpy(tail_.data(), staged.data() + used - partial, partial);
      tail_end_ = at + used;
    }
    return write_all(std::array{iovec{staged.data(), used + padding}}, at);
  }

  static int batch(std::size_t buffers) {
    return static_cast<int>(std::min<std::size_t>(buffers, IOV_MAX));
  }
  /// Fills the range with incompressible bytes.
  result<void> fill(std::uint64_t from, std::uint64_t to) {
    std::vector<std::uint64_t> noise(fill_chunk_bytes / sizeof(std::uint64_t));
    std::mt19937_64 next{from};
    while (from < to) {
      std::ranges::generate(noise, next);
      const auto bytes = std::as_bytes(std::span{noise});
      if (auto written =
              pwrite(bytes.first(std::min<std::uint64_t>(bytes.size(), to - from)), from);
          !written)
        return written;
      from += fill_chunk_bytes;
    }
    return {};
  }
  ssize_t write_rest(const iovec& buffer_range, std::size_t skip, std::uint64_t offset) {
    return ::pwrite(fd_.get(), static_cast<const std::byte*>(buffer_range.iov_base) + skip,
                    buffer_range.iov_len - skip, static_cast<off_t>(offset));
  }

  unique_fd fd_;
  std::string path_;
  bool is_direct_ = false;
  bool refuses_direct_ = false;
  std::unique_ptr<block[]> staged_;  // only the pages that have been used take memory
  /// The start of the block in which an append has ended, at `tail_end_`. That is 0 if unknown.
  std::array<std::byte, append_block_bytes> tail_{};
  std::uint64_t tail_end_ = 0;
};

class posix_lock final : public file_lock {
 public:
  explicit posix_lock(unique_fd fd) : fd_(std::move(fd)) {}

 private:
  unique_fd fd_;
};

int flags_of(open_mode mode) {
  switch (mode) {
    case open_mode::read:
      return O_RDONLY;
    case open_mode::write:
      return O_RDWR;
    case open_mode::create:
      return O_RDWR | O_CREAT;
    case open_mode::create_new:
      return O_RDWR | O_CREAT | O_TRUNC;
  }
  return O_RDONLY;
}

// Freeing a smaller file takes less time than waking a thread.
constexpr off_t slow_to_free_bytes = 1 << 20;
// Bytes freed per step. On ext4, syncs of other files wait for the step, 0.3 ms per MiB.
constexpr off_t free_step_bytes = 2 << 20;
constexpr std::chrono::milliseconds between_frees{2};

}  // namespace

// Frees unlinked files in the background. An unlinked file exists until it is closed, and closing
// it is the slow part. close_later() is thread-safe and starts the thread on first use.
class posix_file_system::remover {
 public:
  /// Without a thread or room in the queue, the file is closed here.
  void close_later(unique_fd file) {
    (void)worker_.post([this, file = std::move(file)] {
      const background pace;
      shrink(file);
    });
  }

 private:
  // Truncates the file step by step. If truncation fails or this object is being destroyed, closing
  // the file frees the rest.
  void shrink(const unique_fd& file) {
    struct stat st {};
    if (::fstat(file.get(), &st) != 0 || st.st_nlink != 0) return;  // has another hard link
    for (off_t left = st.st_size - free_step_bytes; left > 0; left -= free_step_bytes) {
      if (::ftruncate(file.get(), left) != 0 || !worker_.sleep(between_frees)) return;
    }
  }

  worker worker_{"blixard-unlink", {.queued = 1024}};
};

posix_file_system::posix_file_system() : remover_(std::make_unique<remover>()) {}
posix_file_system::~posix_file_system() = default;

result<std::unique_ptr<file>> posix_file_system::open(const std::string& path, open_mode mode) {
  unique_fd fd{::open(path.c_str(), flags_of(mode) | O_CLOEXEC, 0600)};
  if (fd.get() < 0) return fail_sys("open", path);
  return std::make_unique<posix_file>(std::move(fd), path);
}

result<std::unique_ptr<file_lock>> posix_file_system::lock(const std::string& path) {
  unique_fd fd{::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600)};
  if (fd.get() < 0) return fail_sys("open", path);
  const auto end = std::chrono::steady_clock::now() + lock_wait;
  while (::flock(fd.get(), LOCK_EX | LOCK_NB) != 0) {
    if (errno != EWOULDBLOCK) return fail_sys("lock", path);
    if (std::chrono::steady_clock::now() >= end)
      return fail(storage_errc::locked,
                  path +
                      " is locked: another node runs on this data directory; stop it, or use "
                      "another --data-dir");
    std::this_thread::sleep_for(lock_retry);
  }
  return std::make_unique<posix_lock>(std::move(fd));
}

result<std::vector<std::string>> posix_file_system::list(const std::string& dir) {
  std::vector<std::string> names;
  DIR* handle = ::opendir(dir.c_str());
  if (handle == nullptr) return fail_sys("list", dir);
  while (true) {
    errno = 0;
    const dirent* one = ::readdir(handle);
    if (one == nullptr) break;
    struct stat st {};
    const std::string path = dir + "/" + one->d_name;
    if (::stat(path.c_str(), &st) == 0 && S_ISREG(st.st_mode)) names.emplace_back(one->d_name);
  }
  const int sys = errno;
  ::closedir(handle);
  if (sys != 0) return tl::unexpected(system_error(sys, "list", dir));
  std::ranges::sort(names);
  return names;
}

result<void> posix_file_system::rename(const std::string& from, const std::string& to) {
  if (::rename(from.c_str(), to.c_str()) != 0) return fail_sys("rename", from);
  return {};
}

result<void> posix_file_system::unlink(const std::string& path) {
  unique_fd held{::open(path.c_str(), O_RDWR | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK)};
  struct stat st {};
  const bool large =
      held.get() >= 0 && ::fstat(held.get(), &st) == 0 && st.st_size >= slow_to_free_bytes;
  if (::unlink(path.c_str()) != 0) return fail_sys("remove", path);
  if (large) remover_->close_later(std::move(held));
  return {};
}

result<bool> posix_file_system::exists(const std::string& path) {
  struct stat st {};
  if (::stat(path.c_str(), &st) == 0) return true;
  if (errno == ENOENT) return false;
  return fail_sys("examine", path);
}

result<void> posix_file_system::make_dir(const std::string& path) {
  for (std::size_t end = 1; end <= path.size(); ++end) {
    if (end != path.size() && path[end] != '/') continue;
    const std::string part = path.substr(0, end);
    const bool made = ::mkdir(part.c_str(), 0750) == 0;
    const int cause = errno;
    struct stat st {};
    // For an existing directory, mkdir can also return EROFS.
    if (!made && (cause == EEXIST || cause == EROFS) && ::stat(part.c_str(), &st) == 0) continue;
    if (!made) return tl::unexpected(system_error(cause, "create the directory", part));
    // Sync the parent. Otherwise a crash could lose the new directory with all its contents.
    const auto slash = part.rfind('/');
    const std::string parent = slash == std::string::npos ? "." : part.substr(0, slash + 1);
    if (auto done = sync_dir(parent); !done) return done;
  }
  struct stat st {};
  if (::stat(path.c_str(), &st) != 0) return fail_sys("examine", path);
  if (!S_ISDIR(st.st_mode)) return tl::unexpected(system_error(ENOTDIR, "use", path));
  return {};
}

result<disk_size> posix_file_system::space(const std::string& dir) {
  struct statvfs fs {};
  if (::statvfs(dir.c_str(), &fs) != 0) return fail_sys("examine", dir);
  return disk_size{fs.f_bavail * fs.f_frsize, fs.f_blocks * fs.f_frsize};
}

result<void> posix_file_system::sync_dir(const std::string& dir) {
  unique_fd fd{::open(dir.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC)};
  if (fd.get() < 0) return fail_sys("open", dir);
  if (::fsync(fd.get()) != 0) return fail_sys("sync", dir);
  return {};
}

}  // namespace blixard::storage
