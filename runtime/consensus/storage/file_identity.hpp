// Distinguishes a file from a copy of it.
//
// A file keeps its identity across a rename, a move of its directory, a reboot, a change of device
// name and a kernel upgrade. cp, rsync, tar and other restore tools create a file with a new
// identity. A file that stores its own identity (meta.hpp) can therefore be recognized as a copy.
//
//   born    the birth time in nanoseconds, which no system call can set. ext4, XFS, btrfs, ZFS and
//           others record it, but older kernels do not report it for all of them.
//   number  the inode number, used if the birth time is unknown. Only for file systems that keep it
//           across mounts, which FUSE and FAT do not. Inode numbers can be reused.
//   volume  the btrfs subvolume, because a btrfs snapshot preserves the other two values.
//
// Not detected: hard links, and a rollback of the whole file system (a disk snapshot, a VM snapshot
// or a ZFS rollback).
#pragma once

#include <cstdint>

namespace blixard::storage {

/// 0 in any field means unknown.
struct file_identity {
  std::uint64_t born_ns = 0;
  std::uint64_t number = 0;
  std::uint64_t volume = 0;
  friend bool operator==(const file_identity&, const file_identity&) = default;
};

/// Returns true if the fields that both identities have show that these are different files.
[[nodiscard]] constexpr bool differ(const file_identity& a, const file_identity& b) noexcept {
  if (a.volume != 0 && b.volume != 0 && a.volume != b.volume) return true;
  if (a.born_ns != 0 && b.born_ns != 0) return a.born_ns != b.born_ns;
  return a.number != 0 && b.number != 0 && a.number != b.number;
}

/// Returns the identity of an open file. Fields that the system does not report are 0.
[[nodiscard]] file_identity identity_of(int fd) noexcept;

}  // namespace blixard::storage
