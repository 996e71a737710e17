// Executes one attempt of a policy run, on the node to which the replicated state has assigned it.
//
//   open repository ─► snapshot ─► qcow2 ─► restic backup ─► check ─► tag `good` ─► forget ─► prune
//
// An attempt may be killed at any step. A backup without the tag is ignored, and the next good run
// deletes it. No backup is deleted before a new good one exists, except that a run on a full target
// first deletes the backups that the policy's rules already exclude.
//
// restic trusts a repository's index, so new backups would inherit existing damage. A repository
// that fails its check twice is therefore never written again, and the run starts the next one,
// VM.ID-2.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::backups {

using checked = tl::expected<void, error>;
/// Receives the progress of the current step, in bytes. Returns false to stop the work.
using watcher = std::function<bool(pb::Task::Step step, std::uint64_t done, std::uint64_t total)>;

/// Limits the repositories per VM and target, including damaged ones.
inline constexpr int stores_max = 8;
/// Each run reads 1/N of the repository's data.
inline constexpr std::uint32_t check_subsets = 30;

struct assignment {
  pb::Run run;
  pb::BackupTarget target;
  pb::Vm vm;
  /// For a run without a VM: writes the same file as `cluster backup`.
  std::function<checked(const std::string& path, const std::function<bool()>& should_continue)>
      save_state;
};

/// The services that a run needs from its node.
struct run_environment {
  std::uint64_t cluster = 0;
  std::string directory;  // a scratch directory for the run alone
  /// Runs an image job (runtime/images/jobs.hpp) to completion. The job polls `should_continue`,
  /// and stops if it returns false.
  std::function<tl::expected<pb::Image, error>(const pb::JobStart&, const watcher& watch,
                                               const std::function<bool()>& should_continue)>
      do_job;
  /// Returns the path of a file of an unnamed snapshot.
  std::function<std::string(const pb::ImageFile&)> path_of;
  /// Checks that there is enough free space for a second copy of the file.
  std::function<checked(const std::string& path)> check_space_for_copy;
  /// Returns the remaining lease time, or 0 if the node has no lease. Thread-safe.
  std::function<std::chrono::milliseconds()> lease_left;
};

/// Executes the attempt and returns its result, with id and node unset. `should_continue` is polled
/// several times a second. Blocks.
[[nodiscard]] pb::RunEnd execute_run(const assignment& work, const run_environment& here,
                                     const watcher& watch,
                                     const std::function<bool()>& should_continue);

}  // namespace blixard::backups
