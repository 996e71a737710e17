#include "runtime/base/os/page_file.hpp"

#include <fcntl.h>
#include <linux/fs.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "runtime/base/os/system.hpp"

namespace blixard {

tl::expected<unique_fd, error> open_page_file(const std::string& path, mode_t mode) {
  unique_fd fd{::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, mode)};
  if (!fd) return tl::unexpected(system_error("cannot open " + path));
  // Turns copy-on-write off. That works on btrfs, while the file is still empty.
  if (int flags = 0; ::ioctl(fd.get(), FS_IOC_GETFLAGS, &flags) == 0) {
    flags |= FS_NOCOW_FL;
    (void)::ioctl(fd.get(), FS_IOC_SETFLAGS, &flags);
  }
  if (const int failed = ::posix_fallocate(fd.get(), 0, page_file_bytes); failed != 0)
    return tl::unexpected(system_error("cannot allocate " + path, failed));
  return fd;
}

bool write_page_bytes(int fd, std::size_t offset, std::span<const std::byte> bytes) noexcept {
  return ::pwrite(fd, bytes.data(), bytes.size(), static_cast<off_t>(offset)) == std::ssize(bytes);
}

bool sync_page(int fd) noexcept {
  return write_to_page(fd, page_file_bytes - 1, std::byte{}) && ::fdatasync(fd) == 0;
}

}  // namespace blixard
