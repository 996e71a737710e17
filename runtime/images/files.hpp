// Files of images on a node, and what is done with them as a whole: hashed, copied with their
// holes.
//
//   images/SHA256        whole, durable, never changed
//   images/upload-ID     comes from a client; goes on where it ended
//   images/fetch-SHA256  comes from another node; the same
//   images/job-ID        is to become an image
//   images/disk-UUID     a disk made of an image, until its VM takes it
//   images/raw-...       a qcow2 image, unpacked: for the next disks that are made of it
//   images/backup-ID     a disk as it was, until a client has read it
//   images/owner         the id of a cluster, and the whole files that are here for it
//
// What else has no digits alone for a name is temporary, and goes when nobody has touched it for a
// while.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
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
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/sha256.hpp"

namespace blixard::images {

/// What is read or sent at a time.
inline constexpr std::uint64_t chunk_bytes = 1 * limits::MiB;
/// What nodes ask each other for, and how much of that at a time.
inline constexpr std::uint64_t fetched_bytes = 256 * limits::KiB;
inline constexpr std::size_t fetched_at_once = 32;

using checked = tl::expected<void, error>;
/// How many bytes are done. False: stop, the node ends.
using progress_fn = std::function<bool(std::uint64_t bytes)>;

/// The sha256 that is written "e3b0c442..."; empty where it is none.
[[nodiscard]] std::string hash_of_hex(std::string_view hex);

/// Has the kernel begin to write what was written: little is left to wait for when the file is
/// synced in the end.
class write_back {
 public:
  explicit write_back(int fd, std::uint64_t begin = 0) : fd_(fd), done_(begin) {}
  /// In order, up to there.
  void written(std::uint64_t end);

 private:
  static constexpr std::uint64_t at_once = 16 * limits::MiB;
  const int fd_;
  std::uint64_t done_;
};

/// Adds the first `size` bytes of the file. Errors: as system_error; cancelled.
[[nodiscard]] checked add_file(sha2& hash, int fd, std::uint64_t size, const progress_fn& progress);
/// Errors: as add_file.
[[nodiscard]] tl::expected<std::string, error> hash_file(const std::string& path,
                                                         const progress_fn& progress,
                                                         sha2&& hash = sha256{});
/// A new file with the same content and the same holes, not synced. Where the file system can, both
/// share their blocks. Errors: as hash_file.
[[nodiscard]] checked replica_file(const std::string& from, const std::string& to,
                                   const progress_fn& progress);
/// A new file of one hole, not synced. Errors: as system_error.
[[nodiscard]] checked make_empty(const std::string& path, std::uint64_t size);
/// Writes at `offset`, but for blocks of zeroes in what the file does not have yet. The file ends
/// behind `bytes` at least. Errors: as system_error.
[[nodiscard]] checked write_sparse(int fd, std::uint64_t offset, std::string_view bytes);
[[nodiscard]] std::uint64_t size_of(const std::string& path);
/// That it takes, without its holes.
[[nodiscard]] std::uint64_t space_of(const std::string& path);
/// Whether a file of `total` bytes, `takes` of them to come, could become one of the directory:
/// before any of it is read. `shown`: what it is called. Errors: too_large, disk_full.
[[nodiscard]] checked can_take(const std::string& directory, const std::string& shown,
                               std::uint64_t total, std::uint64_t takes);
/// Whether the file system keeps enough for what else the node writes. Errors: disk_full.
[[nodiscard]] checked has_room(const std::string& directory, std::uint64_t bytes);

class store {
 public:
  explicit store(const std::string& data_dir) : directory_(data_dir + "/images") {}

  /// Makes the directory. Errors: as system_error.
  [[nodiscard]] checked start() const;
  [[nodiscard]] const std::string& directory() const noexcept { return directory_; }
  /// Of what is no sha256: that of a backup.
  [[nodiscard]] std::string path_of(std::string_view hash) const;
  [[nodiscard]] static bool is_of_backup(std::string_view hash) noexcept;
  [[nodiscard]] std::string temporary(std::string_view kind, std::string_view id) const;
  [[nodiscard]] bool has(std::string_view hash) const;
  /// The temporary file becomes that of the hash, which it has: durable on return.
  [[nodiscard]] checked place(const std::string& temporary, std::string_view hash) const;
  [[nodiscard]] std::vector<std::string> hashes() const;
  /// The hashes that were noted for this cluster; none where the note is of another one, or lost.
  [[nodiscard]] std::set<std::string> owned_by(std::uint64_t cluster) const;
  /// Errors: as system_error.
  [[nodiscard]] checked note_owned(std::uint64_t cluster,
                                   const std::set<std::string>& hashes) const;
  /// A client reads one file of a backup after the other: the next ones stay as long.
  void keep_backups() const;
  /// At a start: removes temporary files with which nobody goes on. Those are what an earlier
  /// process was making, and what was not surely on the disk when the host went: `is_of_this_boot`
  /// says of a name that it is not.
  void clear_unfinished(const std::function<bool(std::string_view name)>& is_of_this_boot) const;
  /// Removes temporary files that nobody has touched for so long.
  void tidy(std::int64_t older_than_s) const;

 private:
  std::string directory_;
};

}  // namespace blixard::images
