// Which stored files are known to be what their names say. A wrong byte in the image of a disk
// spoils a file of the guest's; one in a saved memory is run. So these are read before they are
// used: not for each start, which is over sooner, but whenever the file system says that they have
// changed, and after an hour, for what it does not notice.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <string>

#include "runtime/images/files.hpp"

namespace blixard::images {

/// Any thread.
class verified_files {
 public:
  enum class verdict : std::uint8_t { sound, damaged, missing };

  explicit verified_files(const store& files) : files_(files) {}

  /// It was hashed just now, on its way to its place.
  void vouch(const std::string& hash);
  /// Reads the file where that is due, one at a time. A damaged one is deleted; one that cannot be
  /// read stays, and counts as `missing`. `progress`: false ends it, with the same verdict.
  [[nodiscard]] verdict check(const std::string& hash, const progress_fn& progress);
  /// True once an hour, where nobody else has checked it: who hears that checks it, so that no
  /// start has to wait for that.
  [[nodiscard]] bool take_turn(const std::string& hash);

 private:
  using clock = std::chrono::steady_clock;
  /// What differs once somebody has written to a file, or replaced it.
  struct stamp {
    std::uint64_t inode = 0;
    std::int64_t bytes = 0;
    std::int64_t changed_ns = 0;
    bool operator==(const stamp&) const = default;
  };
  struct seen {
    stamp as;
    clock::time_point when;
  };

  [[nodiscard]] std::optional<stamp> stamp_of(const std::string& hash) const;
  [[nodiscard]] bool is_known(const std::string& hash, const stamp& as);
  void remember(const std::string& hash, const stamp& as);

  const store& files_;
  std::mutex reading_;  // fifty starts wait for one reader
  std::mutex mutex_;    // protects what follows; held for a moment
  std::map<std::string, seen> known_;
};

}  // namespace blixard::images
