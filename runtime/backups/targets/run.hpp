// Executes one attempt of a policy run, on the node to which the replicated state has assigned it.
//
//   open repository ─► snapshot ─► layers ─► restic backup ─► check ─► tag `good` ─► forget ─►
//   prune
//
// An attempt may be killed at any step. A backup without the tag is ignored, and the next good run
// deletes it. No backup is deleted before a new good one exists, except that a run on a full target
// first deletes the backups that the policy's rules already exclude. Nothing is deleted while a
// task of this cluster reads one of the VM's backups.
//
// restic trusts a repository's index, so new backups would inherit existing damage. A repository
// that fails its check twice is therefore never written again, and the run starts the next one,
// VM.ID-2. After a restore or its test has found damage, the check reads the whole repository.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/backups/targets/rivals.hpp"
#include "runtime/disks/files/disk_view.hpp"

namespace blixard::backups {

using checked = tl::expected<void, error>;
/// Receives the progress of the current step, in bytes. Returns false to stop the work.
using watcher = std::function<bool(pb::Task::Step step, std::uint64_t done, std::uint64_t total)>;

/// Limits the repositories per VM and target, including damaged ones.
inline constexpr int stores_max = 8;

struct assignment {
  pb::Run run;
  pb::BackupTarget target;
  pb::Vm vm;
  std::vector<pb::Network> networks;  // those of the VM and of its services
  std::vector<pb::Rule> rules;        // those of its tenant, on these networks
  std::vector<pb::Service> services;  // those that select the VM
  pb::BackupTest test;                // the VM's last restore test on this target
  // For a policy that follows:
  pb::Policy policy;
  std::vector<pb::Cover> followed;      // the run's row; for PLACE, those of all VMs
  std::vector<pb::StandbyCopy> copies;  // of the run's VM, oldest first
  pb::CopyRef tested;
  /// For a run without a VM: writes the same file as `cluster backup`.
  std::function<checked(const std::string& path, const std::function<bool()>& should_continue)>
      save_state;
};

/// The services that a run needs from its node.
struct run_environment {
  std::uint64_t cluster = 0;
  std::string data_dir;  // a run writes its files to `backup` in the pool of the VM's disk
  /// Runs an image job (runtime/images/jobs.hpp) to completion. The job polls `should_continue`,
  /// and stops if it returns false.
  std::function<tl::expected<pb::Image, error>(const pb::JobStart&, const watcher& watch,
                                               const std::function<bool()>& should_continue)>
      do_job;
  /// Captures the VM's disks at one point in time. The callbacks are as for `do_job`.
  std::function<tl::expected<disks::vm_view, error>(
      const pb::SnapshotTake&, const disks::mark_request&, const watcher& watch,
      const std::function<bool()>& should_continue)>
      open_view;
  /// Sends a query to the leader, and waits for the answer while `should_continue` holds.
  std::function<pb::Answer(const pb::Query&, const std::function<bool()>& should_continue)> look_up;
  std::shared_ptr<rival_search> rivals = {};  // optional
  /// Returns how much may be written to the directory's file system.
  std::function<std::uint64_t(const std::string& directory)> free_bytes;
  /// Returns the remaining lease time, or 0 if the node has no lease. Thread-safe.
  std::function<std::chrono::milliseconds()> lease_left;
};

/// Deletes the files that a run has left in any pool.
void remove_run_files(const std::string& data_dir);

/// Executes the attempt and returns its result, with id and node unset. `should_continue` is polled
/// several times a second. Blocks.
[[nodiscard]] pb::RunEnd execute_run(const assignment& work, const run_environment& here,
                                     const watcher& watch,
                                     const std::function<bool()>& should_continue);

}  // namespace blixard::backups
