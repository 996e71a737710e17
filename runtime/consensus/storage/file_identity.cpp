#include "runtime/consensus/storage/file_identity.hpp"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/vfs.h>

#include <algorithm>
#include <array>

namespace blixard::storage {
namespace {

constexpr std::uint32_t xfs = 0x58465342;
constexpr std::uint32_t zfs = 0x2FC12FC1;
constexpr std::array<std::uint32_t, 6> stable_inode_file_systems{
    EXT4_SUPER_MAGIC, xfs, zfs, NFS_SUPER_MAGIC, OVERLAYFS_SUPER_MAGIC, TMPFS_MAGIC};

}  // namespace

file_identity identity_of(int fd) noexcept {
  file_identity found;
  struct statx info {};
  struct statfs on {};
  if (::statx(fd, "", AT_EMPTY_PATH, STATX_INO | STATX_BTIME, &info) != 0 ||
      ::fstatfs(fd, &on) != 0)
    return found;
  if ((info.stx_mask & STATX_BTIME) != 0)
    found.born_ns =
        static_cast<std::uint64_t>(info.stx_btime.tv_sec) * 1'000'000'000 + info.stx_btime.tv_nsec;
  const auto kind = static_cast<std::uint32_t>(on.f_type);
  if (std::ranges::find(stable_inode_file_systems, kind) != stable_inode_file_systems.end())
    found.number = info.stx_ino;
  if (kind == BTRFS_SUPER_MAGIC)
    found.volume = std::uint64_t{static_cast<std::uint32_t>(on.f_fsid.__val[0])} << 32U |
                   static_cast<std::uint32_t>(on.f_fsid.__val[1]);
  return found;
}

}  // namespace blixard::storage
