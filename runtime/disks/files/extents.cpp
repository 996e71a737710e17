#include "runtime/disks/files/extents.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <vector>

#include "messages/limits.hpp"
#include "runtime/base/faults/fault.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/direct_io.hpp"

namespace blixard::disks {

int zero_extent(int fd, std::uint64_t offset, std::uint64_t length) {
  if (const int code = BLIXARD_FILE_FAULT("file.write", fd)) return code;
  const auto change = [&](int mode) {
    return ::fallocate(fd, mode | FALLOC_FL_KEEP_SIZE, static_cast<off_t>(offset),
                       static_cast<off_t>(length)) == 0;
  };
  if (length == 0 || change(FALLOC_FL_PUNCH_HOLE) || change(FALLOC_FL_ZERO_RANGE)) return 0;
  alignas(4096) static const std::array<std::byte, 65'536> zeroes{};  // aligned for direct I/O
  for (const auto end = offset + length; offset < end; offset += zeroes.size()) {
    const auto part = std::span{zeroes}.first(std::min<std::uint64_t>(end - offset, zeroes.size()));
    if (const auto ok = write_at(fd, offset, part, {}); !ok)
      return ok.error().code == errc::disk_full ? ENOSPC : EIO;
  }
  return 0;
}

tl::expected<void, error> for_each_difference(int fd, std::uint64_t offset,
                                              std::span<const std::byte> wanted,
                                              const difference_fn& change) {
  enum class block : std::uint8_t { equal, zeroes, data };
  static constexpr std::array<std::byte, 64 * limits::KiB> zeroes{};
  const bool is_hole = next_possible_data(fd, offset) >= offset + wanted.size();
  // Larger blocks keep a new file from having many small holes.
  const std::size_t block_bytes = is_hole ? zeroes.size() : 4 * limits::KiB;
  std::vector<std::byte> present(is_hole ? 0 : wanted.size());
  const bool is_read = !is_hole && read_at(fd, offset, present);
  const auto kind_at = [&](std::size_t at) {
    const auto length = std::min(block_bytes, wanted.size() - at);
    if (is_read && std::memcmp(&wanted[at], &present[at], length) == 0) return block::equal;
    if (std::memcmp(&wanted[at], zeroes.data(), length) != 0) return block::data;
    return is_hole ? block::equal : block::zeroes;
  };
  for (std::size_t begin = 0, end = 0; begin < wanted.size(); begin = end) {
    const auto kind = kind_at(begin);
    do end = std::min(end + block_bytes, wanted.size());
    while (end < wanted.size() && kind_at(end) == kind);
    if (kind == block::equal) continue;
    const auto data = wanted.subspan(begin, kind == block::data ? end - begin : 0);
    if (auto changed = change(offset + begin, end - begin, data); !changed) return changed;
  }
  return {};
}

tl::expected<void, error> write_differences(int fd, std::uint64_t offset,
                                            std::span<const std::byte> wanted) {
  constexpr const char* failed = "cannot write the copy of a disk";
  return for_each_difference(fd, offset, wanted,
                             [fd](std::uint64_t at, std::uint64_t length,
                                  std::span<const std::byte> data) -> tl::expected<void, error> {
                               if (!data.empty()) return write_at(fd, at, data, failed);
                               if (const int code = zero_extent(fd, at, length); code != 0)
                                 return tl::unexpected(system_error(failed, code));
                               return {};
                             });
}

std::vector<file_extent> read_readable_parts(int fd, std::uint64_t offset,
                                             std::span<std::byte> into) {
  if (read_at(fd, offset, into)) return {{offset, offset + into.size()}};
  std::vector<file_extent> out;
  for (std::size_t at = 0; at < into.size(); at += page_bytes) {
    const auto page = into.subspan(at, std::min(page_bytes, into.size() - at));
    if (!read_at(fd, offset + at, page)) continue;
    if (out.empty() || out.back().end != offset + at) out.push_back({offset + at});
    out.back().end = offset + at + page.size();
  }
  return out;
}

}  // namespace blixard::disks
