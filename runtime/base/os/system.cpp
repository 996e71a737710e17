#include "runtime/base/os/system.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdio>
#include <filesystem>
#include <system_error>

#include "runtime/base/faults/fault.hpp"
#include "runtime/base/os/errno_text.hpp"
#include "runtime/base/os/file_io.hpp"

namespace blixard {
namespace {

tl::expected<void, error> write_whole_file(int fd, std::string_view text, const std::string& path,
                                           bool durable) {
  if (auto ok = write_at(fd, 0, text, "cannot write " + path); !ok || !durable) return ok;
  return sync_data(fd, "cannot sync " + path);
}

}  // namespace

std::string system_text(int code) { return std::generic_category().message(code); }

errc errc_of_system(int code) noexcept {
  switch (code) {
    case ENOENT:
      return errc::not_found;
    case ENOSPC:
    case EDQUOT:
      return errc::disk_full;
    case EACCES:
    case EPERM:
      return errc::permission_denied;
    default:
      return errc::internal;
  }
}

error system_error(const std::string& what, int code) {
  return {.code = errc_of_system(code),
          .message = what + ": " + system_text(code),
          .system_code = code};
}

bool is_data_error(int code) noexcept {
  return code == EIO || code == EUCLEAN || code == EBADMSG || code == ENODATA || code == EILSEQ;
}

bool mentions_shortage(std::string_view message) {
  return mentions_errno(message, {EMFILE, ENFILE, ENOMEM, EAGAIN});
}

tl::expected<std::string, error> read_file(const std::string& path, std::size_t max_bytes) {
  const unique_fd fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  if (!fd) return tl::unexpected(system_error("cannot open " + path));
  std::string text;
  std::array<char, 16384> block{};
  while (text.size() < max_bytes) {
    const ssize_t n =
        ::read(fd.get(), block.data(), std::min(block.size(), max_bytes - text.size()));
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return tl::unexpected(system_error("cannot read " + path));
    if (n == 0) break;
    text.append(block.data(), static_cast<std::size_t>(n));
  }
  return text;
}

tl::expected<void, error> write_file(const std::string& path, std::string_view text, bool durable) {
  const std::string temporary = path + ".tmp";
  {
    const unique_fd fd{::open(temporary.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600)};
    if (!fd) return tl::unexpected(system_error("cannot create " + temporary));
    if (auto written = write_whole_file(fd.get(), text, temporary, durable); !written)
      return written;
  }
  if (::rename(temporary.c_str(), path.c_str()) != 0)
    return tl::unexpected(system_error("cannot rename to " + path));
  if (!durable) return {};
  const auto directory = std::filesystem::path(path).parent_path();
  return sync_path(directory.empty() ? "." : directory.string());
}

tl::expected<void, error> overwrite_file(const std::string& path, std::string_view text,
                                         bool durable) {
  const unique_fd fd{::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600)};
  struct stat info {};
  if (!fd || ::fstat(fd.get(), &info) != 0)
    return tl::unexpected(system_error("cannot open " + path));
  std::string padded{text};
  padded.resize(std::max(padded.size(), static_cast<std::size_t>(info.st_size)), ' ');
  return write_whole_file(fd.get(), padded, path, durable);
}

tl::expected<void, error> make_directory(const std::string& path) {
  if (::mkdir(path.c_str(), 0700) == 0 || errno == EEXIST) return {};
  return tl::unexpected(system_error("cannot create " + path));
}

tl::expected<void, error> sync_path(const std::string& path) {
  const unique_fd fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  if (const int code = BLIXARD_FILE_FAULT("file.sync", fd.get()))
    return tl::unexpected(system_error("cannot sync " + path, code));
  if (!fd || ::fsync(fd.get()) != 0) return tl::unexpected(system_error("cannot sync " + path));
  return {};
}

namespace {

tl::expected<unique_fd, error> lock_file(const std::string& path, int mode) {
  unique_fd fd{::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600)};
  if (!fd) return tl::unexpected(system_error("cannot open " + path));
  if (::flock(fd.get(), mode | LOCK_NB) == 0) return fd;
  if (errno == EWOULDBLOCK)
    return tl::unexpected(make_error(errc::conflict, path + " is already locked"));
  return tl::unexpected(system_error("cannot lock " + path));
}

}  // namespace

tl::expected<unique_fd, error> take_lock(const std::string& path) {
  return lock_file(path, LOCK_EX);
}

tl::expected<unique_fd, error> take_read_lock(const std::string& path) {
  return lock_file(path, LOCK_SH);
}

}  // namespace blixard
