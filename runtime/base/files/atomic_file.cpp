#include "runtime/base/files/atomic_file.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <filesystem>

#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"

namespace blixard {
namespace {

/// Any other error is a problem with the path that the user has given.
error blaming_the_path(error e) {
  if (e.code != errc::disk_full && e.code != errc::not_found) e.code = errc::invalid_argument;
  return e;
}

tl::unexpected<error> file_error(const char* what, const std::string& path) {
  const int why = errno;
  return tl::unexpected(
      blaming_the_path(system_error(std::string("cannot ") + what + " " + path, why)));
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
  // An abandoned file keeps its mode. File systems without modes refuse the change.
  if (struct stat found{}; ::fstat(fd_.get(), &found) == 0)
    (void)::fchmod(fd_.get(), found.st_mode & mode_);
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
  return write_at(fd_.get(), offset, bytes, "cannot write " + temporary_)
      .map_error(blaming_the_path);
}

atomic_file::done atomic_file::write_sparse(std::uint64_t offset, std::string_view bytes) {
  return blixard::write_sparse(fd_.get(), offset, bytes).map_error(blaming_the_path);
}

atomic_file::done atomic_file::end() {
  return sync_data(fd_.get(), "cannot write " + temporary_).map_error(blaming_the_path);
}

tl::expected<std::size_t, error> atomic_file::read(std::uint64_t offset,
                                                   std::span<char> into) const {
  return read_up_to(fd_.get(), offset, std::as_writable_bytes(into), "cannot read " + temporary_)
      .map_error(blaming_the_path);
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

}  // namespace blixard
