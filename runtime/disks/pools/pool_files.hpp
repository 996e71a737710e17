// The directories of a node's storage pools, and the links that lead to the disks in them.
//
//   DATA/pools/ssd   ─► DIR/blixard-CLUSTER-nodeN-ssd     the pool's root on this node
//   DATA/disks/UUID  ─► ../pools/ssd/disks/UUID           a disk in that pool
//
//   ROOT/pool     the marker; without it, the pool's file system is not mounted
//   ROOT/disks/   as in the data directory, which is the root of the pool "default"
//   ROOT/trash/   removed disks that are still being deleted
//   ROOT/moving/  the disk that is being copied into the pool
//   ROOT/images/  snapshots of the pool's disks (runtime/images/files.hpp)
//   ROOT/backup/  the files of a backup in progress
//   ROOT/copies/  the copies of a standby (runtime/backups/layers/copy_files.hpp)
//
// All other code reaches a disk through DATA/disks/UUID. If a mount is missing, that link dangles,
// so nothing can be written to the file system below the mount point. The links can be rebuilt from
// the pools.
//
// An empty name means the pool "default". The functions may be called from any thread. Unless
// stated otherwise, errors are as from system_error.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/disks/files/disk_entries.hpp"

namespace blixard::disks {

/// Hold this to delete a ROOT/moving, because place_disk() may be moving saved blocks through it.
struct moving_lock : directory_lock {
  explicit moving_lock(const std::string& data_dir) : directory_lock(data_dir + "/pools") {}
};

[[nodiscard]] std::string pool_root(const std::string& data_dir, const std::string& pool);
/// Returns the pools that the data directory has links to, without "default".
[[nodiscard]] std::vector<std::string> linked_pools(const std::string& data_dir);
/// Errors: unavailable, if the pool is not set up or its marker is missing.
[[nodiscard]] tl::expected<void, error> check_pool(const std::string& data_dir,
                                                   const std::string& pool);
/// Describes the fault of a pool for which check_pool() reports the cause pool_not_mounted.
[[nodiscard]] std::string missing_root_text(const std::string& root);

/// Returns true if the pool's file system answers with an I/O error, which an unmounted one does
/// not.
[[nodiscard]] bool has_pool_failed(const std::string& data_dir, const std::string& pool);

struct pool_address {
  std::string name;
  std::string directory;  // as given to `pool add`
  cluster_id cluster;
  node_id node;
};
/// Links the pool and all of its disks into the data directory. Creates the pool's root only if
/// `may_create` is set. Errors: also unsupported for a network file system, invalid_argument for
/// a directory inside the data directory or a pool, and those of check_pool().
[[nodiscard]] tl::expected<void, error> attach_pool(const std::string& data_dir,
                                                    const pool_address& pool, bool may_create);
/// Removes the link to a pool, and its root if that is reachable. Does nothing while the pool has
/// other files.
void detach_pool(const std::string& data_dir, const std::string& pool);

/// Returns the pool that a disk is in, or "default" if the node has no such disk. `disk` is the
/// UUID as text.
[[nodiscard]] std::string pool_of_disk(const std::string& data_dir, const std::string& disk);
/// Errors: those of check_pool() for the disk's pool, unless that pool was removed.
[[nodiscard]] tl::expected<void, error> check_disk_reachable(const std::string& data_dir,
                                                             const std::string& disk);
/// Prepares a new disk's directory in `pool`. An existing disk stays where it is, and the saved
/// blocks of a removed one move along. Errors: also those of check_pool() and take_lock().
[[nodiscard]] tl::expected<void, error> place_disk(const std::string& data_dir,
                                                   const std::string& disk,
                                                   const std::string& pool);
/// Makes the complete directory ROOT/moving/UUID of `pool` the disk's directory, atomically and
/// durably. The former directory goes to its pool's trash.
[[nodiscard]] tl::expected<void, error> switch_disk(const std::string& data_dir,
                                                    const std::string& disk,
                                                    const std::string& pool);
/// Moves a disk to its pool's trash. That is durable once DATA/trash has been synced. Errors: also
/// those of check_disk_reachable().
[[nodiscard]] tl::expected<void, error> discard_disk(const std::string& data_dir,
                                                     const std::string& disk);

/// Like discard_disk(), but leaves the replica's saved blocks.
[[nodiscard]] tl::expected<void, error> discard_replica(const std::string& data_dir,
                                                        const std::string& disk);

/// Gives a disk another id. Precondition: the caller holds its lock.
[[nodiscard]] tl::expected<void, error> rename_disk(const std::string& data_dir,
                                                    const std::string& disk,
                                                    const std::string& new_id);

/// Returns the roots in a pool's `directory` that this node does not use.
[[nodiscard]] std::vector<std::string> other_roots(const std::string& data_dir,
                                                   const std::string& directory);
/// Returns the node of `cluster` for which the root was made, or 0.
[[nodiscard]] node_id node_of_root(const std::string& root, cluster_id cluster);
/// Moves a disk's `directory` from one of the other_roots() into the pool, as `disk`. Errors: also
/// conflict if the node has that disk already.
[[nodiscard]] tl::expected<void, error> take_over_disk(const std::string& data_dir,
                                                       const std::string& pool,
                                                       const std::string& directory,
                                                       const std::string& disk);

/// Returns the space that images and restores leave free in a file system of that size.
[[nodiscard]] constexpr std::uint64_t reserve_of(std::uint64_t total_bytes) noexcept {
  return std::min(std::uint64_t{1} << 30U, total_bytes / 20);
}

struct file_system {
  std::string type;  // such as "xfs"
  bool is_network = false;
  bool is_read_only = false;
  std::uint64_t device = 0;
  std::uint64_t free_bytes = 0;
  std::uint64_t total_bytes = 0;  // without the blocks that are reserved for root

  /// Only then does the node purge the trash early: below both 1 GiB and 10% of free space.
  [[nodiscard]] bool is_about_to_fill() const noexcept {
    return free_bytes < (std::uint64_t{1} << 30U) && free_bytes < total_bytes / 10;
  }
};
[[nodiscard]] tl::expected<file_system, error> file_system_of(const std::string& directory);
/// Errors: unsupported if the directory is on a network file system.
[[nodiscard]] tl::expected<void, error> check_local_directory(const std::string& directory);
/// Errors: invalid_state if the directory is at or below a mount point of `table` where nothing is
/// mounted. A later mount would hide the files in it.
[[nodiscard]] tl::expected<void, error> check_mounted(const std::string& directory,
                                                      const char* table = "/etc/fstab");
/// Returns true if files in the directory can share blocks.
[[nodiscard]] bool has_reflinks(const std::string& directory);

}  // namespace blixard::disks
