// A node's part in backups: it does the run that the state gives it, one at a time in a thread of
// its own, and the errands of clients.
//
//   node-state ─► begin(run) ─► carry_out ─► RunEnd, again until the state has no such run
//              ─► hear(id, cancelled): another id, or none, kills what runs
//
// A run is also killed when the node's lease ends: the cluster may give it to another node then.
// And at its time limit, since the node's other VMs wait for it.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "runtime/backups/targets/run.hpp"
#include "runtime/backups/targets/target_requests.hpp"

namespace blixard::backups {

class service {
 public:
  struct settings {
    workplace here;  // its cluster comes with start()
    /// Has a command decided. It may be lost. Any thread.
    std::function<void(pb::Command)> propose;
    std::function<void(const char* level, const std::string&)> log;
    std::chrono::milliseconds say_again{3000};  // its end, and its progress
  };

  explicit service(settings s) : settings_(std::move(s)) {}
  ~service() { stop(); }
  service(const service&) = delete;
  service& operator=(const service&) = delete;

  /// Deletes what an earlier process has left.
  void start(std::uint64_t cluster);
  void stop();

  // Any thread; none of them waits for a disk.

  /// The run that the state has for this node; 0: none. True: it is new, and begin() is due.
  [[nodiscard]] bool hear(std::uint64_t run, bool cancelled);
  void begin(assignment work);

  void set_targets(std::vector<pb::BackupTarget> all);
  /// Those of the cluster, with their secrets.
  [[nodiscard]] std::vector<pb::BackupTarget> targets() const;

  /// As errands::ask. `info` get their cluster and targets here.
  [[nodiscard]] tl::expected<pb::StoreReport, error> ask(const pb::StoreErrand& errand,
                                                         const std::string& caller,
                                                         errand_info info);

 private:
  void work();
  [[nodiscard]] std::optional<assignment> next();
  [[nodiscard]] pb::RunEnd attempt(const assignment& work);
  [[nodiscard]] bool has_lease() const { return settings_.here.lease_left().count() > 0; }
  [[nodiscard]] bool is_wanted(const pb::Run& run) const;
  /// False: that run is gone by then.
  [[nodiscard]] bool wait_during(const pb::Run& run, std::chrono::milliseconds time);

  settings settings_;
  std::thread thread_;
  // Written under `mutex_`.
  std::atomic<bool> stopping_{false};
  std::atomic<std::uint64_t> run_{0};
  std::atomic<bool> cancelled_{false};

  mutable std::mutex mutex_;  // protects what follows; held for a moment
  std::condition_variable changed_;
  std::optional<assignment> next_;
  std::vector<pb::BackupTarget> targets_;
  errands errands_;
};

}  // namespace blixard::backups
