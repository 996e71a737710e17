// Runs `restic` once on one repository of a target.
//
// Secrets are passed as inherited in-memory files, so they never appear in arguments, in the
// environment or on disk. Of this process's environment, restic gets only the proxy variables. It
// runs at low priority, and is killed when the thread that started it exits. Its error
// output determines the cause of a failure (restic_errors.hpp).
//
// A frozen node process cannot kill restic. Work under a lease therefore has a watchdog process,
// which regularly receives the remaining lease time and kills restic when that time expires.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "runtime/backups/targets/restic_errors.hpp"
#include "runtime/base/text/backup_target.hpp"

namespace blixard::backups {

class restic_cache;

struct restic_options {
  /// Polled ten times a second; restic is killed immediately if it returns false. Optional.
  std::function<bool()> should_continue = {};
  /// Reports bytes while files are stored.
  std::function<void(std::uint64_t done, std::uint64_t total)> progress = {};
  std::uint32_t upload_kib = 0;  // KiB per second; 0 means unlimited
  /// Returns the remaining time of the node's lease. Unset if the work needs no lease.
  std::function<std::chrono::milliseconds()> lease_left = {};
  /// Where restic assembles the files that it uploads. The host's /tmp may be small, or in memory.
  std::string temporary_directory = {};
  /// For the reads of backups (store.hpp). Optional.
  restic_cache* cache = nullptr;
};

struct restic_call {
  std::vector<std::string> words;
  /// The call fails if restic shows no progress for this long.
  std::chrono::seconds timeout{120};
  std::string directory = {};  // the working directory
  std::string input = {};
  /// If set, receives the standard output unchanged. restic is killed if it returns false.
  std::function<bool(std::string_view)> sink = {};
  std::uint64_t output_max_bytes = std::uint64_t{64} << 20U;
  unsigned cpus = 1;
  /// If set, it is told whether a successful call has left out a snapshot that it could not read.
  bool* has_omitted = nullptr;
  /// If it outgrows its room, it is removed, and the call fails as if the target were full.
  restic_cache* cache = nullptr;
  /// A write below it counts as progress, which `restore` does not show before restic 0.16.
  std::string output_directory = {};
};

/// Returns the CPUs for storing a backup: half of the host's, but at least two. The upper limit
/// bounds restic's memory.
[[nodiscard]] constexpr unsigned cpus_for_backup(unsigned of_host) noexcept {
  return std::clamp(of_host / 2, 2U, 8U);
}

/// Wraps `argv` so that the program runs at low priority and is killed when the calling thread
/// exits.
[[nodiscard]] std::vector<std::string> in_background(const std::vector<std::string>& argv);

/// Returns the argument of `restic -r` for the repository `path` on the target.
[[nodiscard]] std::string repository_of(const backup_target& target, const std::string& path);

/// Runs restic and returns its standard output without the progress lines. Any exit code other than
/// 0 is a failure. Blocks.
[[nodiscard]] tl::expected<std::string, failure> run_restic(const backup_target& target,
                                                            const std::string& path,
                                                            const restic_call& call,
                                                            const restic_options& options);

}  // namespace blixard::backups
