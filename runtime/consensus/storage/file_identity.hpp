// What tells a file from a copy of it.
//
// A rename, a move of its directory, a reboot, another name of the device and a newer kernel leave
// it as it is. cp, rsync, tar and whatever else puts a file back make another one. A file that has
// its own identity written into it (meta.hpp) so knows whether it is a copy.
//
//   born    when the file was made, in nanoseconds: no system call can set it.
//           ext4, XFS, btrfs, ZFS and others keep it, older kernels do not
//           tell it for all of them
//   number  the inode's, where the time is not known; only of file systems that keep it when they
//           are mounted anew, which those in user space and FAT do not. It may be given out again
//   volume  btrfs: which subvolume, since a snapshot keeps the other two
//
// Not noticed: a file system that went back as a whole (a snapshot of the disk, of the virtual
// machine, ZFS's rollback), hard links.
#pragma once

#include <cstdint>

namespace blixard::storage {

/// 0 in any field: not known.
struct file_identity {
  std::uint64_t born_ns = 0;
  std::uint64_t number = 0;
  std::uint64_t volume = 0;
  friend bool operator==(const file_identity&, const file_identity&) = default;
};

/// Whether these are of two files, by what both of them say.
[[nodiscard]] constexpr bool differ(const file_identity& a, const file_identity& b) noexcept {
  if (a.volume != 0 && b.volume != 0 && a.volume != b.volume) return true;
  if (a.born_ns != 0 && b.born_ns != 0) return a.born_ns != b.born_ns;
  return a.number != 0 && b.number != 0 && a.number != b.number;
}

/// Of an open file; all 0 where the system does not say.
[[nodiscard]] file_identity identity_of(int fd) noexcept;

}  // namespace blixard::storage
