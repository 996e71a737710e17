// A node's backup service. It executes the runs that the replicated state assigns to the node, one
// at a time in a dedicated thread, and handles clients' requests for targets.
//
//   node-state ─► begin(run) ─► execute_run ─► RunEnd, resent until the state drops the run
//              ─► set_current_run(id, cancelled): another id, or none, kills the current run
//
// A run is also killed when the node's lease expires, because the cluster may then assign it to
// another node. It is killed at its time limit too, because the node's other VMs are waiting.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "runtime/backups/targets/run.hpp"
#include "runtime/backups/targets/target_requests.hpp"
#include "runtime/base/os/log.hpp"
#include "runtime/base/os/worker.hpp"

namespace blixard::backups {

class service {
 public:
  struct settings {
    run_environment here;  // start() sets its cluster id
    /// Proposes a command, which may be lost. Thread-safe.
    std::function<void(pb::Command)> propose;
    logger log = {};
    /// The interval for progress reports and for resending the result.
    std::chrono::milliseconds report_interval{3000};
  };

  explicit service(settings s) : settings_(std::move(s)) {}
  ~service() { stop(); }
  service(const service&) = delete;
  service& operator=(const service&) = delete;

  /// Starts the thread, which first deletes the files that an earlier process left behind.
  void start(std::uint64_t cluster);
  void stop();

  // The methods below are thread-safe and never block on disk I/O.

  /// Passes in the run that is assigned to this node, or 0 for none. Returns true if the run is
  /// new, in which case the caller must call begin().
  [[nodiscard]] bool set_current_run(std::uint64_t run, bool cancelled);
  void begin(assignment work);

  void set_targets(std::vector<pb::BackupTarget> all);
  /// Returns the cluster's targets, including their secrets.
  [[nodiscard]] std::vector<pb::BackupTarget> targets() const;
  void set_renamed(current_names all);
  [[nodiscard]] current_names renamed() const;
  void set_users(target_users all);
  [[nodiscard]] target_users users() const;

  using copy_list = std::vector<std::shared_ptr<const pb::StandbyCopy>>;
  /// Passes in all copies on this node. The files of any others are deleted between runs, so the
  /// state must be current, and this call must precede set_current_run().
  void set_copies(copy_list all);
  /// Returns null if this node does not have the copy.
  [[nodiscard]] std::shared_ptr<const pb::StandbyCopy> copy(const std::string& key) const;

  /// Starts a client's request on a target, or returns its status (target_requests.hpp). Fills in
  /// the members of `info` that the service knows.
  [[nodiscard]] tl::expected<pb::StoreReport, error> ask(const pb::StoreErrand& request,
                                                         const std::string& caller,
                                                         target_request_info info);
  /// See target_requests::take_choice().
  [[nodiscard]] pb::StoreReport take_choice(const pb::BackupFetch& wanted);

 private:
  void work();
  [[nodiscard]] std::optional<assignment> next();
  void delete_unlisted_copies();
  [[nodiscard]] pb::RunEnd attempt(const assignment& work);
  [[nodiscard]] bool has_lease() const { return settings_.here.lease_left().count() > 0; }
  [[nodiscard]] bool is_assigned(const pb::Run& run) const;
  /// Waits for `time`. Returns false if the run is no longer assigned to this node.
  [[nodiscard]] bool wait_while_assigned(const pb::Run& run, std::chrono::milliseconds time);

  settings settings_;
  // Directories of copies, only for that thread:
  std::set<std::string> own_directories_;
  std::string proposed_directory_;  // the state may yet list it, until the next run begins
  // Written under `mutex_`.
  std::atomic<std::uint64_t> run_{0};
  std::atomic<bool> cancelled_{false};

  mutable std::mutex mutex_;  // protects the members below; held only briefly
  std::optional<assignment> next_;
  std::vector<pb::BackupTarget> targets_;
  std::optional<copy_list> copies_;  // unset until the state is known
  bool may_have_unlisted_ = false;
  current_names renamed_;
  target_users users_;
  target_requests requests_;
  worker worker_{"blixard-backup"};
};

}  // namespace blixard::backups
