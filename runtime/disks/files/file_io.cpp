#include "runtime/disks/files/file_io.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>

#include "runtime/base/faults/fault.hpp"
#include "runtime/base/os/system.hpp"

namespace blixard::disks {

tl::expected<void, error> read_at(int fd, std::uint64_t offset, std::span<std::byte> into) {
  if (const auto fault = BLIXARD_FAULT("disks.read"); fault.error != 0)
    return tl::unexpected(system_error("cannot read the disk", fault.error));
  while (!into.empty()) {
    const auto n = ::pread(fd, into.data(), into.size(), static_cast<off_t>(offset));
    if (n < 0 && errno == EINTR) continue;
    if (n < 0)
      return tl::unexpected(system_error("cannot read the disk at byte " + std::to_string(offset)));
    if (n == 0)
      return tl::unexpected(make_error(
          errc::internal, "the disk's file ends unexpectedly at byte " + std::to_string(offset)));
    into = into.subspan(static_cast<std::size_t>(n));
    offset += static_cast<std::uint64_t>(n);
  }
  return {};
}

tl::expected<void, error> write_at(int fd, std::uint64_t offset, std::span<const std::byte> bytes,
                                   const char* what) {
  while (!bytes.empty()) {
    const auto n = ::pwrite(fd, bytes.data(), bytes.size(), static_cast<off_t>(offset));
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return tl::unexpected(system_error(what));
    bytes = bytes.subspan(static_cast<std::size_t>(n));
    offset += static_cast<std::uint64_t>(n);
  }
  return {};
}

int zero_extent(int fd, std::uint64_t offset, std::uint64_t length) {
  const auto change = [&](int mode) {
    return ::fallocate(fd, mode | FALLOC_FL_KEEP_SIZE, static_cast<off_t>(offset),
                       static_cast<off_t>(length)) == 0;
  };
  if (length == 0 || change(FALLOC_FL_PUNCH_HOLE) || change(FALLOC_FL_ZERO_RANGE)) return 0;
  alignas(4096) static const std::array<std::byte, 65'536> zeroes{};  // aligned for direct I/O
  for (const auto end = offset + length; offset < end;) {
    const auto n = ::pwrite(fd, zeroes.data(), std::min<std::uint64_t>(end - offset, zeroes.size()),
                            static_cast<off_t>(offset));
    if (n < 0 && errno != EINTR) return errno;
    offset += static_cast<std::uint64_t>(std::max<ssize_t>(n, 0));
  }
  return 0;
}

}  // namespace blixard::disks
