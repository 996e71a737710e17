#include "runtime/disks/files/replica_file.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <utility>

#include "messages/limits.hpp"
#include "runtime/base/faults/fault.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/file_io.hpp"

namespace blixard::disks {
namespace {

constexpr std::size_t owner_max_bytes = 64 * limits::KiB;
constexpr std::array<std::byte, 64 * limits::KiB> zero_block{};

/// Drops the file's cached pages. After a failed sync, the kernel keeps the unwritten pages as if
/// they were on disk. That failure is not remembered across a restart, so the cache is dropped for
/// every new writer.
tl::expected<void, error> drop_cache(int fd, const std::string& path) {
  if (::fdatasync(fd) != 0) return tl::unexpected(system_error("cannot sync " + path));
  (void)::posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
  return {};
}

}  // namespace

std::string directory_of(const std::string& data_dir, const std::string& uuid) {
  return data_dir + "/disks/" + uuid;
}

tl::expected<unique_fd, error> lock_replica(const std::string& directory) {
  auto lock = take_lock(directory + "/lock");
  if (!lock && lock.error().code == errc::conflict)
    lock.error().message = "another process is writing to the replica: " + lock.error().message;
  return lock;
}

tl::expected<std::string, error> owner_in(const std::string& directory) {
  auto text = read_file(directory + "/vm.json", owner_max_bytes);
  if (!text && text.error().code == errc::not_found) return std::string{};
  return text;
}

tl::expected<replica_file, error> replica_file::open(const std::string& data_dir,
                                                     const std::string& uuid, std::uint64_t bytes,
                                                     std::string_view owner) {
  replica_file f;
  f.directory_ = directory_of(data_dir, uuid);
  f.bytes_ = bytes;
  for (const auto& directory : {data_dir + "/disks", f.directory_})
    if (auto made = make_directory(directory); !made) return tl::unexpected(made.error());
  auto lock = lock_replica(f.directory_);
  if (!lock) return tl::unexpected(lock.error());
  f.lock_ = std::move(*lock);
  const auto known = owner_in(f.directory_);
  if (!known) return tl::unexpected(known.error());
  if (*known != owner)
    if (auto ok = write_file(f.directory_ + "/vm.json", owner, true); !ok)
      return tl::unexpected(ok.error());

  const std::string path = f.directory_ + "/data";
  const bool is_new = ::access(path.c_str(), F_OK) != 0;
  f.data_ = unique_fd{::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600)};
  struct stat info {};
  if (!f.data_ || ::fstat(f.data_.get(), &info) != 0)
    return tl::unexpected(system_error("cannot open " + path));
  if (static_cast<std::uint64_t>(info.st_size) < bytes &&
      (::ftruncate(f.data_.get(), static_cast<off_t>(bytes)) != 0 || ::fsync(f.data_.get()) != 0))
    return tl::unexpected(system_error("cannot resize " + path));
  if (auto ok = drop_cache(f.data_.get(), path); !ok) return tl::unexpected(ok.error());
  if (is_new)
    for (const auto& directory : {f.directory_, data_dir + "/disks", data_dir})
      if (auto ok = sync_path(directory); !ok) return tl::unexpected(ok.error());
  return f;
}

tl::expected<void, error> replica_file::write(std::uint64_t offset,
                                              std::span<const std::byte> bytes) const {
  if (const auto fault = BLIXARD_FAULT("disks.write"); fault.error != 0)
    return tl::unexpected(system_error("cannot write to the replica", fault.error));
  return write_at(data_.get(), offset, bytes, "cannot write to the replica");
}

tl::expected<void, error> replica_file::zeroes(std::uint64_t offset, std::uint64_t length) const {
  const auto change = [&](int mode) {
    return ::fallocate(data_.get(), mode | FALLOC_FL_KEEP_SIZE, static_cast<off_t>(offset),
                       static_cast<off_t>(length)) == 0;
  };
  if (length == 0 || change(FALLOC_FL_PUNCH_HOLE) || change(FALLOC_FL_ZERO_RANGE)) return {};
  while (length > 0) {
    const auto size = static_cast<std::size_t>(std::min<std::uint64_t>(length, zero_block.size()));
    if (auto ok = write(offset, std::span{zero_block}.first(size)); !ok) return ok;
    offset += size;
    length -= size;
  }
  return {};
}

tl::expected<void, error> replica_file::sync() const {
  if (const auto fault = BLIXARD_FAULT("disks.sync"); fault.error != 0)
    return tl::unexpected(system_error("cannot sync the replica", fault.error));
  if (::fdatasync(data_.get()) != 0) return tl::unexpected(system_error("cannot sync the replica"));
  return {};
}

}  // namespace blixard::disks
