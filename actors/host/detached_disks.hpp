// Tracks the detached disks that have a replica on this node, and makes the supervisor keep their
// files. If another node needs a replica and this node is the source (pb::NamedDisk.node), this
// class schedules the replication (runtime/disks/io/detached_replicator.hpp).
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "actors/links.hpp"
#include "runtime/consensus/member/envelopes.hpp"
#include "runtime/disks/io/detached_replicator.hpp"
#include "runtime/vm/supervisor.hpp"

namespace blixard::actors {

class detached_disks {
 public:
  /// The maximum number of checks, and of replications, that are scheduled at a time.
  static constexpr std::size_t tasks_max = 64;

  detached_disks(const shared_info& info, vm::supervisor& supervisor)
      : info_(info), supervisor_(supervisor) {}

  void clear();
  void update(const consensus::vm_update& u);
  /// Records the result of a task for reporting to the cluster: either the new replica is complete,
  /// or the local replica is `unfit` as a source.
  void on_task_done(const disks::detached_replicator::task& what, bool unfit);
  /// Called on every tick, so that thousands of simultaneous changes are handled in one batch.
  /// Returns the commands to propose, and keeps returning them until the state reflects them.
  [[nodiscard]] std::vector<pb::Command> tick();

 private:
  [[nodiscard]] std::vector<disks::detached_replicator::task> pending_tasks() const;
  void update_incarnation();
  void add_unchecked(std::vector<disks::detached_replicator::task>& to) const;
  [[nodiscard]] bool is_current(const disks::detached_replicator::task& t) const;
  /// Returns true if another node also has an in-sync replica.
  [[nodiscard]] bool has_other_replica(const std::string& key) const;

  const shared_info& info_;
  vm::supervisor& supervisor_;
  std::shared_ptr<const state::inventory> nodes_;
  std::map<std::string, std::shared_ptr<const pb::NamedDisk>> local_disks_;  // by key
  std::vector<disks::detached_replicator::task> replicated_;
  std::vector<disks::detached_replicator::task> unfit_;  // at most one entry per disk
  std::set<std::string> checked_;  // keys in here_ whose files have been checked
  std::uint64_t incarnation_ = 0;  // of this process; 0 until it has registered
  bool has_all_disks_ = false;     // all local disks have been received
  bool changed_ = false;
};

}  // namespace blixard::actors
