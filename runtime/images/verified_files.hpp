// Remembers which stored files are known to match their hashes. A corrupt byte in a disk image
// damages one guest file, but a corrupt byte in a saved memory may be executed, so memory files are
// verified before use. Hashing takes longer than a warm start, so the result is cached until the
// file's metadata changes. It also expires after an hour, to catch silent corruption. The same
// holds for a disk image whose clones share its blocks.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <string>

#include "runtime/images/files.hpp"

namespace blixard::images {

/// Thread-safe.
class verified_files {
 public:
  enum class verdict : std::uint8_t { intact, damaged, missing };

  explicit verified_files(const store& files) : files_(files) {}

  /// Marks a file as verified, because it was hashed a moment ago.
  void mark_verified(const std::string& hash);
  [[nodiscard]] bool is_verified(const std::string& hash);
  /// Verifies the file unless the cached result is valid. Only one file is read at a time. A
  /// damaged file is deleted. An unreadable file is kept and reported as `missing`, as is a check
  /// that `progress` cancels.
  [[nodiscard]] verdict check(const std::string& hash, const progress_fn& progress);
  /// Returns true once an hour if the file has not been verified meanwhile. The caller must then
  /// call check(), so that no VM start has to wait for it.
  [[nodiscard]] bool claim_recheck(const std::string& hash);

 private:
  using clock = std::chrono::steady_clock;
  /// File metadata that changes when the file is written or replaced.
  struct stamp {
    std::uint64_t inode = 0;
    std::int64_t bytes = 0;
    std::int64_t changed_ns = 0;
    bool operator==(const stamp&) const = default;
  };
  struct verification {
    stamp metadata;
    clock::time_point when;
  };

  [[nodiscard]] std::optional<stamp> stamp_of(const std::string& hash) const;
  [[nodiscard]] bool is_verified(const std::string& hash, const stamp& metadata);
  void remember(const std::string& hash, const stamp& metadata);

  const store& files_;
  std::mutex read_mutex_;  // concurrent starts wait for a single reader
  std::mutex mutex_;       // protects the members below; held only briefly
  std::map<std::string, verification> verified_;
};

}  // namespace blixard::images
