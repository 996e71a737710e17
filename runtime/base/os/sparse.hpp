// Finds the data in a sparse file, so that work on the file takes time in proportion to its data
// and not to its size. A file whose file system cannot report holes counts as all data.
#pragma once

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>

namespace blixard {

/// Returns the offset of the first byte at or after `offset` that is not in a hole, or UINT64_MAX
/// if there is no such byte.
[[nodiscard]] inline std::uint64_t next_data(int fd, std::uint64_t offset) noexcept {
  const auto at = ::lseek(fd, static_cast<off_t>(offset), SEEK_DATA);
  if (at >= 0) return static_cast<std::uint64_t>(at);
  return errno == ENXIO ? UINT64_MAX : offset;
}

/// Returns the start of the first hole at or after `offset`, but at most `size`.
[[nodiscard]] inline std::uint64_t next_hole(int fd, std::uint64_t offset,
                                             std::uint64_t size) noexcept {
  const auto at = ::lseek(fd, static_cast<off_t>(offset), SEEK_HOLE);
  return at < 0 ? size : std::min(size, static_cast<std::uint64_t>(at));
}

}  // namespace blixard
