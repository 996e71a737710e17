// Decides what one node does for its replicas of idle disks: detached disks, and the disks of VMs
// that are stopped, suspended, pending or in the trash. Nothing writes to them, so an out-of-date
// replica is resynchronised in one pass from an in-sync one
// (runtime/disks/io/detached_replicator.hpp).
//
//   check and read the local files ─► REWRITE ─► copy each disk ─► IN_SYNC
//            └─► OUT, if they are not the files that the cluster has recorded
//
// Before a replica is removed, the nodes confirm their check with CHECKED. A verification
// runs on the node that would be the source.
//
// REWRITE makes this node the source and starts a new generation. Any later change, including the
// start of a guest, voids the work. For a detached disk, the leader chooses the source instead.
//
// Pure: the owner passes in the state and the results of tasks, and carries out the plan.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "messages/ids.hpp"
#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/disks/replication/detached.hpp"

namespace blixard::replication {

class idle_replicas {
 public:
  /// The maximum number of checks, and of copies, in one plan.
  static constexpr std::size_t tasks_max = 64;

  /// Returns the address of a node that is up, or null.
  using address_fn = std::function<const std::string*(node_id)>;
  /// As state::usability_of(). If it is not set, only the replica's state and node count.
  using usability_fn = std::function<pb::Disk::Usability(const pb::Disk&, const pb::Disk::Copy&)>;
  struct plan {
    std::vector<idle_task> tasks;  // checks come first, because copies take a long time
    /// To be proposed, with this node's incarnation, until a new plan replaces this one.
    std::vector<pb::CopiesChange> changes;
  };

  explicit idle_replicas(node_id self) : self_(self) {}

  /// Forgets all disks, but not the results of tasks. The caller passes the disks in again.
  void clear() { subjects_.clear(); }
  // These return true if the plan may have changed. Null means that the object is gone.
  bool put(const std::string& key, std::shared_ptr<const pb::NamedDisk> disk);
  bool put(vm_id id, std::shared_ptr<const pb::Vm> vm);
  /// Replaces all VMs in the trash.
  bool put(const std::vector<std::shared_ptr<const pb::DeletedVm>>& trash);

  /// Records the result of a task. `unfit` means that the local file cannot be a source.
  void finish(const idle_task& task, bool unfit);
  /// Records what a task has found. Returns the change that reports any other progress of a task,
  /// unless the task is obsolete or the cluster knows.
  [[nodiscard]] std::optional<pb::CopiesChange> report(const idle_task& task,
                                                       const idle_progress& progress);
  [[nodiscard]] plan next(const address_fn& address_of, const usability_fn& usability_of = {});
  /// Returns the UUIDs of the detached disks that have a replica here.
  [[nodiscard]] std::set<std::string> detached_ids() const;

 private:
  /// Disks whose replicas change together. Exactly one of the pointers is set.
  struct subject {
    std::shared_ptr<const pb::NamedDisk> detached;
    std::shared_ptr<const pb::Vm> vm;
    std::string trash_key;  // pb::DeletedVm.key, if `vm` is in the trash

    [[nodiscard]] std::uint64_t generation() const;
    [[nodiscard]] std::vector<const pb::Disk*> disks() const;
    [[nodiscard]] const pb::Verifying& verifying() const;
    [[nodiscard]] pb::CopiesChange change(pb::CopiesChange::What what, node_id self,
                                          node_id replica) const;
  };
  struct results {
    std::uint64_t generation = 0;
    std::set<std::tuple<std::string, node_id, bool>> done;  // idle_task::disk, to and only_reads
    bool unfit = false;
    std::map<std::pair<std::string, node_id>, proposal> found = {};  // by idle_task::disk and to
  };
  class planner;

  bool replace(const std::string& key, subject now);

  node_id self_;
  std::map<std::string, subject> subjects_;  // by idle_task::key
  std::map<std::string, results> results_;   // by idle_task::key
};

}  // namespace blixard::replication
