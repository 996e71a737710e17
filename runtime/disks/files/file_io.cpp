#include "runtime/disks/files/file_io.hpp"

#include <unistd.h>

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

}  // namespace blixard::disks
