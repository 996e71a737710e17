// Creates and replaces the entries of DATA/disks, each of which is a disk's directory or a link to
// it (runtime/disks/pools/pool_files.hpp).
//
// Only RENAME_EXCHANGE can put a link in the place of a directory at once, and ZFS 2.1 lacks it.
// There, the entry is replaced in three renames, under a lock on DATA/replaced:
//
//   1. disks/UUID ─► replaced/UUID     2. the new entry ─► disks/UUID     3. replaced/UUID ─► trash
//
// After a crash or an error, an entry in replaced/ goes back if the disk has no other, and to the
// trash otherwise. Nothing else may therefore create disks/UUID between the first two steps.
//
// The functions may be called from any thread. Errors are as from system_error.
#pragma once

#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"

namespace blixard::disks {

/// Waits for an exclusive lock on a directory, which also excludes other processes.
class directory_lock {
 public:
  explicit directory_lock(const std::string& path);
  ~directory_lock();
  directory_lock(const directory_lock&) = delete;
  directory_lock& operator=(const directory_lock&) = delete;

 private:
  unique_fd fd_;
};

/// Also true for a link that leads nowhere.
[[nodiscard]] bool has_entry(const std::string& path);
[[nodiscard]] tl::expected<void, error> rename_entry(const std::string& from,
                                                     const std::string& to);
/// Returns an unused path in the trash of a data directory or a pool.
[[nodiscard]] std::string new_trash_path(const std::string& root);

/// Creates `directory`, which is DATA/disks/UUID, unless the disk has an entry.
[[nodiscard]] tl::expected<void, error> make_disk_directory(const std::string& directory);
/// Makes `entry` the disk's entry, which is durable once DATA/disks has been synced. The former one
/// is then at `entry` or in the trash. After an error, the disk keeps its former entry.
[[nodiscard]] tl::expected<void, error> replace_disk_entry(const std::string& data_dir,
                                                           const std::string& disk,
                                                           const std::string& entry);
/// Waits for a replacement in progress, and completes or undoes an interrupted one. A node calls
/// this before it looks at its disks. What fails is left for the next call.
void settle_disk_entries(const std::string& data_dir);
/// Returns the names in DATA/disks, and misses none that is being replaced.
[[nodiscard]] std::vector<std::string> disk_entries_in(const std::string& data_dir);

}  // namespace blixard::disks
