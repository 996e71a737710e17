// The headers of other hypervisors' disks: how large the disk is, and whether the file is all of
// it. Pure. The client asks so that it can refuse before anything is copied; the node asks again,
// since `qemu-img` opens whatever a header names, with the rights of the node.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/imports/bytes.hpp"

namespace blixard::imports {

inline constexpr std::uint64_t disk_max_bytes = std::uint64_t{1} << 50U;
/// Files of one import, and layers of one disk.
inline constexpr std::size_t files_max = 512;
inline constexpr std::size_t layers_max = 16;

/// By its first and last bytes: qcow2, vmdk, vhdx, vhd, vdi; else raw. Only for files of which
/// nobody says that they are raw: a guest can write anything into these.
[[nodiscard]] std::string_view format_of(const readable& file);
/// Of what format_of() calls raw. Errors: unsupported, where it is known to be something else.
[[nodiscard]] tl::expected<void, error> may_be_raw(const readable& file);

struct disk_header {
  std::uint64_t bytes = 0;  // of the disk, in whole sectors
  bool is_plain = false;    // the file begins with the disk as it is
  std::uint64_t snapshots = 0;
  // Of qcow2: the file that has what it lacks. It is never opened by this name on a node.
  std::string backing;
  std::string backing_format;
};

/// Refuses whatever else is not in the file itself: a parent, external data, extents. Errors:
/// unsupported, invalid_argument; their messages go on behind the file's name.
[[nodiscard]] tl::expected<disk_header, error> header_of(const readable& file,
                                                         std::string_view format);

/// A line of a .vmdk that is text.
struct vmdk_extent {
  std::uint64_t bytes = 0;
  std::string file;        // empty: zeroes
  bool is_sparse = false;  // else raw, from `offset` on
  std::uint64_t offset = 0;
};

[[nodiscard]] bool is_vmdk_text(const readable& file);
/// Errors: as header_of.
[[nodiscard]] tl::expected<std::vector<vmdk_extent>, error> extents_of(const readable& file);

}  // namespace blixard::imports
