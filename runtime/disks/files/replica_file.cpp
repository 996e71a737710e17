#include "runtime/disks/files/replica_file.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <utility>

#include "messages/limits.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/direct_io.hpp"
#include "runtime/disks/files/disk_entries.hpp"
#include "runtime/disks/files/extents.hpp"
#include "runtime/disks/files/rollback.hpp"
#include "runtime/disks/files/stamp.hpp"

namespace blixard::disks {
namespace {

constexpr std::size_t owner_max_bytes = 64 * limits::KiB;
constexpr const char* write_failed = "cannot write to the replica";

/// Drops the file's cached pages. After a failed sync, the kernel keeps the unwritten pages as if
/// they were on disk. That failure is not remembered across a restart, so the cache is dropped for
/// every new writer.
tl::expected<void, error> drop_cache(int fd, const std::string& path) {
  if (auto ok = sync_data(fd, "cannot sync " + path); !ok) return ok;
  (void)::posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
  return {};
}

/// Without a stamp, the file is compared in full whatever it contains. The stamp of a lost file
/// would make it look restored instead, so such a replica starts empty.
void create_filled(const std::string& directory, std::uint64_t bytes,
                   const replica_file::fill_fn& fill) {
  if (::access((directory + "/stamp").c_str(), F_OK) == 0) return;
  const auto path = directory + "/filling";
  ::unlink(path.c_str());
  fill(path);
  if (::chmod(path.c_str(), 0600) != 0 ||
      ::truncate(path.c_str(), static_cast<off_t>(bytes)) != 0 ||
      !write_file(directory + prefilled_name, {}, true) ||
      ::rename(path.c_str(), (directory + "/data").c_str()) != 0)
    ::unlink(path.c_str());
}

}  // namespace

std::string directory_of(const std::string& data_dir, const std::string& uuid) {
  return data_dir + "/disks/" + uuid;
}

tl::expected<unique_fd, error> lock_replica(const std::string& directory) {
  auto lock = take_lock(directory + "/lock");
  if (!lock && lock.error().code == errc::conflict)
    lock.error().message = "another process is writing to the replica: " + lock.error().message;
  const unique_fd data{::open((directory + "/data").c_str(), O_RDONLY | O_CLOEXEC)};
  if (!lock || !data) return lock;
  if (::flock(data.get(), LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK)
    return tl::unexpected(make_error(
        errc::conflict, "an earlier writer's last write to " + directory + " has not finished"));
  (void)::flock(data.get(), LOCK_UN);  // a child that was just forked may share the descriptor
  return lock;
}

tl::expected<std::string, error> owner_in(const std::string& directory) {
  auto text = read_file(directory + "/vm.json", owner_max_bytes);
  if (!text && text.error().code == errc::not_found) return std::string{};
  return text;
}

tl::expected<void, error> grow_data_file(const std::string& directory, std::uint64_t bytes) {
  const std::string path = directory + "/data";
  const unique_fd fd{::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600)};
  if (!fd) return tl::unexpected(system_error("cannot create " + path));
  if (::lseek(fd.get(), 0, SEEK_END) >= static_cast<off_t>(bytes)) return {};
  const auto mark = read_stamp(directory);
  if (!mark) return tl::unexpected(mark.error());
  if (mark->status == replication::stamp::condition::shortened) {
    if (auto ok = discard_change_map(directory); !ok) return ok;
    if (auto ok = write_stamp(directory, *mark); !ok) return ok;
  }
  if (::ftruncate(fd.get(), static_cast<off_t>(bytes)) != 0)
    return tl::unexpected(system_error("cannot resize " + path));
  return sync_data(fd.get(), "cannot resize " + path);  // the next stamp has the new size
}

tl::expected<void, error> check_data_file(const std::string& directory, int fd,
                                          std::uint64_t bytes) {
  const std::string path = directory + "/data";
  // Since Linux 6.13, asking for a file's times makes the next write update its inode.
  constexpr unsigned wanted = STATX_INO | STATX_NLINK | STATX_SIZE;
  struct statx open {};
  struct statx named {};
  if (::statx(fd, "", AT_EMPTY_PATH, wanted, &open) != 0 ||
      ::statx(AT_FDCWD, path.c_str(), 0, wanted, &named) != 0) {
    // A pool that was lazily unmounted still holds the file.
    if (errno == ENOENT && open.stx_nlink != 0 && ::access(directory.c_str(), F_OK) != 0) return {};
    return tl::unexpected(system_error("cannot find " + path));
  }
  if (open.stx_ino != named.stx_ino || open.stx_dev_major != named.stx_dev_major ||
      open.stx_dev_minor != named.stx_dev_minor)
    return tl::unexpected(make_error(errc::internal, path + " was replaced while it was in use"));
  if (open.stx_size < bytes)
    return tl::unexpected(make_error(errc::internal, path + " has lost its end"));
  return {};
}

tl::expected<replica_file, error> replica_file::open(const std::string& data_dir,
                                                     const std::string& uuid, std::uint64_t bytes,
                                                     std::string_view owner, const fill_fn& fill) {
  replica_file f;
  f.directory_ = directory_of(data_dir, uuid);
  f.bytes_ = bytes;
  auto lock = make_directory(data_dir + "/disks")
                  .and_then([&] { return make_disk_directory(f.directory_); })
                  .and_then([&] { return lock_replica(f.directory_); });
  if (!lock) return tl::unexpected(lock.error());
  f.lock_ = std::move(*lock);
  forget_rollback(f.directory_);
  const auto known = owner_in(f.directory_);
  if (!known) return tl::unexpected(known.error());
  if (*known != owner)
    if (auto ok = write_file(f.directory_ + "/vm.json", owner, true); !ok)
      return tl::unexpected(ok.error());

  const std::string path = f.directory_ + "/data";
  const bool is_new = ::access(path.c_str(), F_OK) != 0;
  if (is_new && fill) create_filled(f.directory_, bytes, fill);
  if (auto ok = grow_data_file(f.directory_, bytes); !ok) return tl::unexpected(ok.error());
  f.data_ = unique_fd{::open(path.c_str(), O_RDWR | O_CLOEXEC)};
  if (!f.data_) return tl::unexpected(system_error("cannot open " + path));
  if (auto ok = drop_cache(f.data_.get(), path); !ok) return tl::unexpected(ok.error());
  if (is_new)
    for (const auto& directory : {f.directory_, data_dir + "/disks", data_dir})
      if (auto ok = sync_path(directory); !ok) return tl::unexpected(ok.error());
  f.changes_ = std::make_unique<change_file>(f.directory_, bytes);
  return f;
}

void replica_file::allow_direct_writes() {
  direct_ = open_for_direct_writes(directory_ + "/data", bytes_);
  if (direct_ && (!check_data_file(directory_, data_.get(), bytes_) ||
                  ::flock(direct_.get(), LOCK_SH | LOCK_NB) != 0))
    direct_.reset();
}

/// Closing is not enough to unlock, because the kernel drops its own references a moment later.
void replica_file::end_direct_writes() noexcept {
  if (const auto closing = std::move(direct_)) (void)::flock(closing.get(), LOCK_UN);
}

tl::expected<void, error> replica_file::begin_write(std::uint64_t offset,
                                                    std::uint64_t length) const {
  if (changes_->is_touch_due()) changes_->touch();
  while (!changes_->record(offset, length))
    if (auto ok = changes_->save_intents(); !ok) return completed(std::move(ok));
  return {};
}

tl::expected<void, error> replica_file::end_write(int code) const {
  if (code != 0) return completed(tl::unexpected(system_error(write_failed, code)));
  return completed({});
}

tl::expected<void, error> replica_file::completed(tl::expected<void, error> outcome) const {
  changes_->completed(outcome.has_value());
  if (changes_->is_touch_due()) changes_->touch();
  return outcome;
}

tl::expected<void, error> replica_file::write(std::uint64_t offset,
                                              std::span<const std::byte> bytes) const {
  if (auto ok = begin_write(offset, bytes.size()); !ok) return ok;
  return completed(write_at(data_.get(), offset, bytes, write_failed));
}

tl::expected<void, error> replica_file::zeroes(std::uint64_t offset, std::uint64_t length) const {
  if (auto ok = begin_write(offset, length); !ok) return ok;
  return end_write(zero_extent(data_.get(), offset, length));
}

tl::expected<void, error> replica_file::sync() const {
  if (auto ok = check_data_file(directory_, data_.get(), bytes_); !ok)
    return completed(std::move(ok));
  if (auto ok = sync_data(data_.get(), "cannot sync the replica"); !ok)
    return completed(std::move(ok));
  return {};
}

void replica_file::evict() const noexcept {
  (void)::posix_fadvise(data_.get(), 0, 0, POSIX_FADV_DONTNEED);
}

}  // namespace blixard::disks
