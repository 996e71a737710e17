// A node's image directory, and whole-file operations: hashing and sparse copying.
//
//   images/DIGEST        a complete image file (digest.hpp); durable and immutable
//   images/upload-ID     a resumable upload from a client
//   images/fetch-DIGEST  a resumable download from another node
//   images/job-ID        a file that a job is turning into an image
//   images/disk-UUID     a disk created from an image, until its VM takes it over
//   images/raw-...       an unpacked qcow2 image, cached for further disks
//   images/backup-ID     a snapshot of a disk, until a client has read it
//   images/saved-ID      the old data of a running VM's disk, during a snapshot
//   images/owner         the cluster id, and the image files that belong to that cluster
//
// The file of a snapshot or of a restored backup belongs in the pool of its disk. It is then in the
// pool's own `images` directory, and the data directory has a symbolic link to it.
//
// Apart from `owner`, every file that is not named by a hash is temporary. Temporary files are
// deleted when they have not been touched for a while.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/limits.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/images/digest.hpp"

namespace blixard::images {

/// The unit in which files are read and sent.
inline constexpr std::uint64_t chunk_bytes = sparse_chunk_bytes;
/// The size of one request between nodes, and the number of requests in flight.
inline constexpr std::uint64_t fetch_chunk_bytes = 256 * limits::KiB;
inline constexpr std::size_t fetch_window = 32;

using checked = tl::expected<void, error>;

/// Decodes a hexadecimal sha256 such as "e3b0c442...". Returns an empty string if it is invalid.
[[nodiscard]] std::string hash_of_hex(std::string_view hex);

/// Returns 16 random bytes.
[[nodiscard]] std::string random_id();

/// Adds a part of the file to `hash`, which has all bytes before it. Errors: those of system_error;
/// unavailable if `progress` cancels.
[[nodiscard]] checked add_file(digest& hash, int fd, file_extent part, const progress_fn& progress);
/// Errors: those of add_file.
[[nodiscard]] tl::expected<std::string, error> hash_file(const std::string& path,
                                                         const progress_fn& progress,
                                                         digest_kind kind = digest_kind::sha256);
/// Creates a sparse file of `size` bytes, without syncing it. Errors: those of system_error.
[[nodiscard]] checked make_empty(const std::string& path, std::uint64_t size);
[[nodiscard]] std::uint64_t size_of(const std::string& path);
/// Checks in advance that a file fits into the directory. `total` is its size, `takes` the space
/// that it will still allocate, and `shown` its name for error messages. Errors: disk_full.
[[nodiscard]] checked check_fits(const std::string& directory, const std::string& shown,
                                 std::uint64_t total, std::uint64_t takes);
/// Returns the free space, less a reserve for the node's other data; 0 if it is unknown.
[[nodiscard]] std::uint64_t usable_bytes_in(const std::string& directory);
/// Checks that writing `bytes` leaves enough free space for the node's other data. Errors:
/// disk_full.
[[nodiscard]] checked check_free_space(const std::string& directory, std::uint64_t bytes);

class store {
 public:
  explicit store(const std::string& data_dir)
      : data_dir_(data_dir), directory_(data_dir + "/images") {}

  /// Creates the directory. Errors: those of system_error.
  [[nodiscard]] checked start() const;
  [[nodiscard]] const std::string& directory() const noexcept { return directory_; }
  [[nodiscard]] const std::string& data_dir() const noexcept { return data_dir_; }
  /// Returns the pool's directory, or directory() if the node cannot use that pool.
  [[nodiscard]] std::string directory_in(const std::string& pool) const;
  /// Returns the file's path. A `hash` that is not a sha256 identifies a backup file.
  [[nodiscard]] std::string path_of(std::string_view hash) const;
  [[nodiscard]] static bool is_backup_file(std::string_view hash) noexcept;
  [[nodiscard]] std::string temporary(std::string_view kind, std::string_view id,
                                      const std::string& pool = {}) const;
  [[nodiscard]] static std::string unpacked_prefix();
  [[nodiscard]] std::string unpacked_path_of(std::string_view hash) const;
  [[nodiscard]] bool has(std::string_view hash) const;
  /// Returns true if the file is a restored backup that a guest has written to since.
  [[nodiscard]] bool is_altered(std::string_view hash) const;
  /// Renames a temporary file to its `hash`, which the caller has verified. The file is durable on
  /// return, unless it is a backup file.
  [[nodiscard]] checked place(const std::string& temporary, std::string_view hash) const;
  void remove(std::string_view hash) const;
  [[nodiscard]] std::vector<std::string> hashes() const;
  /// Links the files in the pools that have no link, and returns their hashes.
  [[nodiscard]] std::vector<std::string> restore_links() const;
  /// Returns the hashes in the `owner` file. The result is empty if that file is missing or belongs
  /// to another cluster.
  [[nodiscard]] std::set<std::string> owned_by(std::uint64_t cluster) const;
  /// Writes the `owner` file. Errors: those of system_error.
  [[nodiscard]] checked save_owned(std::uint64_t cluster,
                                   const std::set<std::string>& hashes) const;
  /// Touches all backup files. A client reads them one after another, and the later ones must not
  /// expire in the meantime.
  void touch_backups() const;
  /// Removes the temporary files that cannot be resumed. Call it at startup. These are the files
  /// that an earlier process was still creating, and the unsynced files from before a host reboot,
  /// for whose names `is_from_this_boot` returns false.
  void clear_unfinished(const std::function<bool(std::string_view name)>& is_from_this_boot) const;
  /// Removes the temporary files, and the duplicates in pools, that have not been touched for
  /// `older_than_s` seconds. A job removes its own files.
  void tidy(std::int64_t older_than_s) const;

 private:
  /// Returns the entries of the directory, and of those in the pools.
  [[nodiscard]] std::vector<std::filesystem::path> entries() const;
  [[nodiscard]] checked link(const std::filesystem::path& in_pool) const;

  std::string data_dir_;
  std::string directory_;
};

}  // namespace blixard::images
