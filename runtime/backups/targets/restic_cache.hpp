// restic's cache of a repository's index, for the length of one task. Without it, every call
// downloads the whole index, about 50 MB for each TB of data. No cache outlives its task, because
// checks must read the target, and a node's drive is not sized for the indexes of all VMs.
//
// The files are encrypted like those of the repository. restic has no limit for them, so it is
// stopped when they outgrow their room, and the task continues without a cache.
#pragma once

#include <atomic>
#include <cstdint>
#include <filesystem>
#include <string>

#include "messages/limits.hpp"
#include "runtime/backups/targets/restic_errors.hpp"

namespace blixard::backups {

/// Changes whenever a file below a directory is written.
struct directory_state {
  std::uint64_t bytes = 0;
  std::filesystem::file_time_type newest = std::filesystem::file_time_type::min();

  [[nodiscard]] static directory_state of(const std::string& directory);
  friend bool operator==(const directory_state&, const directory_state&) = default;
};

/// Any thread may use it.
class restic_cache {
 public:
  static constexpr std::uint64_t size_max_bytes = 2 * limits::GiB;

  /// Takes at most `max_bytes`, and a quarter of the free space. restic creates the directory.
  explicit restic_cache(const std::string& data_dir, std::uint64_t max_bytes = size_max_bytes);
  ~restic_cache() { remove(); }
  restic_cache(const restic_cache&) = delete;
  restic_cache& operator=(const restic_cache&) = delete;

  /// Removes the caches that a crash has left. Call it before any task starts.
  static void remove_all(const std::string& data_dir);

  [[nodiscard]] const std::string& directory() const noexcept { return directory_; }
  [[nodiscard]] bool is_usable() const noexcept { return is_usable_; }
  /// restic reports a problem of its cache like the same problem of the target.
  [[nodiscard]] bool may_have_caused(const failure& f) const;
  /// Makes the cache unusable if it has outgrown its room.
  directory_state measure();
  void remove() const;

 private:
  const std::string directory_;
  const std::uint64_t max_bytes_;
  std::atomic<bool> is_usable_{true};  // any thread may clear it
};

}  // namespace blixard::backups
