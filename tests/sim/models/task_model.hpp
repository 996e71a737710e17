// Invariants for tasks, checked against the committed log alone. The model shares no code with the
// state machine.
//
//   one task per job      even if the job's start is reported several times
//   cancel or end         only a running task that was not cancelled adds an image
//   tasks match the log   the state lists exactly the jobs that have begun and not ended, and none
//                         of a node that is down or has restarted
//   drains end            a drain ends when its node is empty and the VMs run, and not before
//   drains are bounded    a drain starts no migration while the allowed number is in progress
//   drains make progress  after healing, a drain migrates every VM that it can (ending.cpp)
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "messages/entry.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/machine.hpp"

namespace blixard::sim {

/// Describes a VM without a disk that should leave a draining node or return to one, and that has a
/// target. Returns an empty string if there is no such VM.
[[nodiscard]] std::string vm_due_to_migrate(const state::machine& m);

/// Identifies each job by a unique name, stored in pb::Task.vm and in pb::ImageFile.disk of its
/// image.
class task_model {
 public:
  /// Called when any node has applied an entry; only the first call per index counts. Throws
  /// `failure` on a violation.
  void applied(const entry& e, const pb::Answer& answer, const state::machine& after);
  /// Returns true if a job that began at or before `then` is still running.
  [[nodiscard]] bool has_job_of(log_index then) const;

 private:
  struct job {
    node_id node;
    std::uint64_t incarnation = 0;
    bool cancelled = false;
  };

  void take(const pb::Command& c, log_index index, const pb::Answer& answer);
  void compare(const state::machine& after) const;
  void check_drains(const state::machine& after);
  void check_bound(const state::machine& after, const pb::Node& node);

  log_index last_;
  std::map<node_id, std::set<vm_id>> drained_;  // the VMs on each node when its drain began
  std::map<node_id, std::size_t> moving_;       // each drain's migrations as of the previous entry
  std::map<std::string, std::uint64_t> ids_;    // by name: the task id of every job so far
  std::map<std::uint64_t, job> running_;        // by task id
};

}  // namespace blixard::sim
