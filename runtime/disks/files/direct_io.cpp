#include "runtime/disks/files/direct_io.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <memory>
#include <utility>

#include "messages/check.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/system.hpp"

namespace blixard::disks {
namespace {

/// A guest may change a page while it is written, and btrfs then stores a wrong checksum.
constexpr long btrfs_magic = 0x9123683E;

/// Returns the alignment that direct I/O needs, or 0 if it should not be used.
std::uint32_t direct_alignment_of(int fd) {
  // Before version 2.3, ZFS accepts O_DIRECT and ignores it. Since then, it is slow unless requests
  // are whole records.
  if (is_on_zfs(fd)) return 0;
  struct statx info {};
  // Kernels before 6.1 and some file systems do not tell. A page suits all disks.
  if (::statx(fd, "", AT_EMPTY_PATH, STATX_DIOALIGN, &info) != 0 ||
      (info.stx_mask & STATX_DIOALIGN) == 0)
    return page_bytes;
  const bool fits = std::max(info.stx_dio_mem_align, info.stx_dio_offset_align) <= page_bytes;
  return fits ? info.stx_dio_offset_align : 0;
}

/// Returns the alignment, or 0 if the file keeps using the page cache.
std::uint32_t enable_direct_io(int fd, std::uint64_t bytes) {
  const auto alignment = direct_alignment_of(fd);
  const bool fits = alignment != 0 && bytes % alignment == 0;
  return fits && ::fcntl(fd, F_SETFL, O_DIRECT) == 0 ? alignment : 0;
}

}  // namespace

bool suits_direct_io_by_qemu(const std::string& path) {
  const unique_fd fd{::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC)};
  struct stat status {};
  struct statfs system {};
  return fd && ::fstat(fd.get(), &status) == 0 && ::fstatfs(fd.get(), &system) == 0 &&
         system.f_type != btrfs_magic &&
         enable_direct_io(fd.get(), static_cast<std::uint64_t>(status.st_size)) != 0;
}

tl::expected<direct_file, error> open_direct(const std::string& path) {
  direct_file file{unique_fd{::open(path.c_str(), O_RDWR | O_CLOEXEC)}};
  struct stat status {};
  if (!file.fd || ::fstat(file.fd.get(), &status) != 0)
    return tl::unexpected(system_error("cannot open " + path));
  const auto sector = static_cast<off_t>(file.alignment);
  const off_t size = (status.st_size + sector - 1) / sector * sector;
  if (size != status.st_size && ::ftruncate(file.fd.get(), size) != 0)
    return tl::unexpected(system_error("cannot resize " + path));
  file.bytes = static_cast<std::uint64_t>(size);
  const auto alignment = enable_direct_io(file.fd.get(), file.bytes);
  file.is_direct = alignment != 0;
  if (file.is_direct) file.alignment = std::max(file.alignment, alignment);
  return file;
}

unique_fd open_for_direct_writes(const std::string& path, std::uint64_t bytes) {
  unique_fd fd{::open(path.c_str(), O_WRONLY | O_CLOEXEC)};
  if (fd && enable_direct_io(fd.get(), bytes) == 0) fd.reset();
  return fd;
}

aligned_buffer::aligned_buffer(ref<buffer> whole, std::size_t size, std::size_t alignment)
    : whole_(std::move(whole)) {
  void* begin = whole_->data();
  auto space = whole_->capacity();
  CHECK(std::align(alignment, size, begin, space) != nullptr);
  bytes_ = {static_cast<std::byte*>(begin), size};
}

}  // namespace blixard::disks
