// Carries out the plan for this node's replicas of idle disks
// (runtime/disks/replication/idle_replicas.hpp): passes its tasks to the replicator, and returns
// its commands. It also makes the supervisor keep the files of detached disks.
#pragma once

#include <memory>
#include <vector>

#include "actors/links.hpp"
#include "runtime/consensus/member/envelopes.hpp"
#include "runtime/disks/replication/idle_replicas.hpp"
#include "runtime/vm/supervisor.hpp"

namespace blixard::actors {

class idle_disks {
 public:
  idle_disks(const shared_info& info, vm::supervisor& supervisor)
      : info_(info), supervisor_(supervisor), replicas_(info.self) {}

  /// Starts over with this node's VMs. An update with all other disks must follow.
  void sync(const consensus::vm_sync& all);
  void update(const consensus::vm_update& u);
  void on_task_done(const replication::idle_task& what, bool unfit);
  /// Returns the command that reports a task's progress, if there is one.
  [[nodiscard]] std::optional<pb::Command> progress_report(
      const replication::idle_task& what, const replication::idle_progress& progress);
  /// Called on every tick, so that thousands of simultaneous changes are handled in one batch.
  /// Returns the commands to propose, and keeps returning them until the state reflects them.
  [[nodiscard]] std::vector<pb::Command> tick(bool has_lease);

 private:
  void update_incarnation(bool has_lease);
  void plan();
  void monitor_vm(std::uint64_t id, const std::shared_ptr<const pb::Vm>& vm) const;
  [[nodiscard]] pb::Command command_for(const pb::CopiesChange& change) const;

  const shared_info& info_;
  vm::supervisor& supervisor_;
  std::shared_ptr<const state::inventory> nodes_;
  std::shared_ptr<const detours> detours_;
  replication::idle_replicas replicas_;
  std::vector<pb::CopiesChange> changes_;
  std::uint64_t incarnation_ = 0;  // of this process; 0 while no task may run
  bool has_all_disks_ = false;     // all local disks have been received
  bool is_copying_ = false;
  bool changed_ = false;
};

}  // namespace blixard::actors
