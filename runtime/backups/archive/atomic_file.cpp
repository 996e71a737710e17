#include "runtime/backups/archive/atomic_file.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <filesystem>

#include "runtime/base/os/system.hpp"

namespace blixard::archive {
namespace {

tl::unexpected<error> file_error(const char* what, const std::string& path) {
  const int why = errno;
  auto out = system_error(std::string("cannot ") + what + " " + path, why);
  // Any other error is a problem with the path that the user has given.
  if (out.code != errc::disk_full && out.code != errc::not_found) out.code = errc::invalid_argument;
  return tl::unexpected(std::move(out));
}

}  // namespace

atomic_file::~atomic_file() {
  if (fd_) ::unlink(temporary_.c_str());
}

atomic_file::done atomic_file::begin() {
  do {
    fd_ = unique_fd{::open(temporary_.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, mode_)};
    if (!fd_) return file_error("write", temporary_);
    if (::flock(fd_.get(), LOCK_EX | LOCK_NB) == 0) continue;
    fd_.reset();
    return tl::unexpected(make_error(errc::conflict, "another backup is being written to " + path_,
                                     "wait for it to finish, or choose another file"));
  } while (!is_still_linked());
  return ::ftruncate(fd_.get(), 0) == 0 ? done{} : done{file_error("write", temporary_)};
}

/// The previous lock holder may have renamed or removed the file after this process opened it.
bool atomic_file::is_still_linked() const {
  struct stat ours {};
  struct stat named {};
  return ::fstat(fd_.get(), &ours) == 0 && ::stat(temporary_.c_str(), &named) == 0 &&
         ours.st_ino == named.st_ino && ours.st_dev == named.st_dev;
}

atomic_file::done atomic_file::write(std::uint64_t offset, std::string_view bytes) {
  while (!bytes.empty()) {
    const auto n = ::pwrite(fd_.get(), bytes.data(), bytes.size(), static_cast<off_t>(offset));
    if (n < 0 && errno != EINTR) return file_error("write", temporary_);
    if (n <= 0) continue;
    bytes.remove_prefix(static_cast<std::size_t>(n));
    offset += static_cast<std::uint64_t>(n);
  }
  return {};
}

atomic_file::done atomic_file::end() {
  return ::fsync(fd_.get()) == 0 ? done{} : done{file_error("write", temporary_)};
}

tl::expected<std::size_t, error> atomic_file::read(std::uint64_t offset,
                                                   std::span<char> into) const {
  std::size_t got = 0;
  while (got < into.size()) {
    const auto n =
        ::pread(fd_.get(), into.data() + got, into.size() - got, static_cast<off_t>(offset + got));
    if (n < 0 && errno != EINTR) return file_error("read", temporary_);
    if (n == 0) break;
    if (n > 0) got += static_cast<std::size_t>(n);
  }
  return got;
}

atomic_file::done atomic_file::rename_into_place() {
  if (std::rename(temporary_.c_str(), path_.c_str()) != 0) return file_error("create", path_);
  fd_.reset();
  return {};
}

atomic_file::done atomic_file::place() {
  return rename_into_place().and_then(
      [&] { return sync_path(std::filesystem::absolute(path_).parent_path().string()); });
}

void remove_abandoned(const std::string& directory,
                      const std::function<bool(const std::string& name)>& ours) {
  std::error_code unreadable;
  for (const auto& entry : std::filesystem::directory_iterator{directory, unreadable}) {
    if (!ours(entry.path().filename().string())) continue;
    const unique_fd file{::open(entry.path().c_str(), O_RDWR | O_CLOEXEC | O_NOFOLLOW)};
    if (file && ::flock(file.get(), LOCK_EX | LOCK_NB) == 0) ::unlink(entry.path().c_str());
  }
}

}  // namespace blixard::archive
