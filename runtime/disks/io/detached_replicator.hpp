// Runs the tasks on idle disks (runtime/disks/replication/idle_replicas.hpp).
//
// If the local replica is missing or was restored from a backup, it does not match the cluster's
// record. It is then reported through settings::unfit and not replicated. This check also runs once
// for each disk that needs no new replica.
//
// Full copies, verifications and all other tasks have a thread each, so that a short task never
// waits for a long one of another disk. While a transfer is incomplete, the target's stamp
// marks the replica as inconsistent.
#pragma once

#include <array>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "runtime/base/os/log.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/disks/replication/detached.hpp"

namespace blixard::net {
class tls_credentials;
}

namespace blixard::disks {

class damage_monitor;

class detached_replicator {
 public:
  using task = replication::idle_task;
  struct settings {
    std::string data_dir;
    node_id self;
    std::shared_ptr<net::tls_credentials> tls;  // null: no TLS
    /// Called on the worker thread, once per task, when the task has succeeded.
    std::function<void(const task&)> done;
    /// Called on the worker thread, on every attempt, if the local replica is missing,
    /// inconsistent, or older than the cluster's record.
    std::function<void(const task&)> unfit;
    logger log = {};
    std::chrono::milliseconds again{5'000};  // delay after a failed task
    /// Called on the worker thread, at most once a second, and with a failure or a result.
    std::function<void(const task&, const replication::idle_progress&)> progress = {};
  };

  explicit detached_replicator(settings s);
  ~detached_replicator();
  detached_replicator(const detached_replicator&) = delete;
  detached_replicator& operator=(const detached_replicator&) = delete;

  /// Cancels the current tasks and joins the worker threads.
  void stop();
  /// Replaces the list of tasks, and cancels those that are not in the new list. Thread-safe; does
  /// not block.
  void set(cluster_id cluster, std::vector<task> all);
  /// Limits the copying to this many bytes per second; 0 removes the limit. Thread-safe.
  void set_bandwidth(std::uint64_t limit);
  /// Cancels the tasks for a disk that a local VM is about to open. On return, the disk is not
  /// being read and its lock is free.
  void release(const std::string& disk);
  [[nodiscard]] damage_monitor& monitor() const noexcept { return *monitor_; }

 private:
  struct lane {
    task current;                        // its `disk` is empty if there is none
    std::atomic<bool> cancelled{false};  // this and the next: written under mutex_
    std::atomic<std::uint64_t> bandwidth{0};
    bool has_started = false;
  };

  void run(lane& w);
  [[nodiscard]] lane& lane_for(const task& t);
  void update_lanes();                                // requires mutex_
  [[nodiscard]] bool is_wanted(const task& t) const;  // requires mutex_
  [[nodiscard]] tl::expected<void, error> replicate(const task& t, const lane& w);
  [[nodiscard]] tl::expected<void, error> undo(const task& t, const lane& w);
  void log_failure(const task& t, const std::string& why);
  [[nodiscard]] tl::unexpected<error> report_unusable(const task& t, const char* why) const;

  const settings settings_;
  const std::unique_ptr<damage_monitor> monitor_;
  mutable std::mutex mutex_;  // protects the members below
  cluster_id cluster_;
  std::vector<task> tasks_;
  std::vector<task> finished_;                      // a subset of tasks_
  std::map<std::string, std::string> last_errors_;  // the last logged error, by disk key
  std::uint64_t bandwidth_ = 0;
  std::array<lane, 3> lanes_;
  worker worker_{"blixard-idle", {.threads = lanes_.size()}};
};

}  // namespace blixard::disks
