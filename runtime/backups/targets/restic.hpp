// One run of the program `restic` on one repository of a target.
//
// It gets its secrets as files in memory that it inherits: they are in no argument, no variable and
// on no disk. It has nothing else of this process, runs behind everything else on one processor,
// and dies with the thread that started it. Whatever it says is taken for its cause
// (restic_errors.hpp).
//
// A node that stands still cannot kill it. So one that works under a lease has a watchdog beside
// it, which is told again and again how long the lease lasts, and kills it when that time has
// passed.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "runtime/backups/targets/restic_errors.hpp"
#include "runtime/base/text/backup_target.hpp"

namespace blixard::backups {

struct restic_options {
  /// Asked ten times a second; false kills it at once. Empty: it goes on.
  std::function<bool()> goes_on = {};
  /// In bytes, while files are stored or fetched. `total` is 0 where it is not known.
  std::function<void(std::uint64_t done, std::uint64_t total)> progress = {};
  std::uint32_t upload_kib = 0;  // a second; 0: no limit
  /// Of the node. Empty: it needs none.
  std::function<std::chrono::milliseconds()> lease_left = {};
};

struct restic_call {
  std::vector<std::string> words;
  /// It has failed when it shows no progress for so long.
  std::chrono::seconds timeout{120};
  std::string directory = {};  // that it works in
  std::string input = {};
  int output = -1;  // a file for its standard output; -1: that is returned
  std::uint64_t output_max_bytes = std::uint64_t{64} << 20U;
};

/// `argv` as a program that yields to all others, and is killed when the calling thread ends.
[[nodiscard]] std::vector<std::string> in_background(const std::vector<std::string>& argv);

/// What `restic -r` takes for the repository `path` of the target.
[[nodiscard]] std::string repository_of(const backup_target& target, const std::string& path);

/// Its standard output, without the lines about its progress. Any exit code but 0 is a failure.
/// Blocks.
[[nodiscard]] tl::expected<std::string, failure> run_restic(const backup_target& target,
                                                            const std::string& path,
                                                            const restic_call& call,
                                                            const restic_options& options);

}  // namespace blixard::backups
