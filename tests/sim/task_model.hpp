// What has to become of tasks, by the committed log alone. It shares no code with the state's
// rules.
//
//   one task per job      however often its beginning is said
//   cancel or end         an image comes only of a task that runs and was not cancelled before
//   tasks as the log says the state lists the jobs that have begun and not ended, and no others:
//   none
//                         of a node that is down, or has been started again
//   drains end            when nothing is left on their node and its VMs run, and not before
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "messages/cluster.pb.h"
#include "messages/entry.hpp"
#include "runtime/state/machine.hpp"

namespace blixard::sim {

/// Each job has a name of its own: pb::Task.vm, and pb::ImageFile.disk of its image.
class task_model {
 public:
  /// Any node has applied that entry; the first one counts. Throws `failure`.
  void applied(const entry& e, const pb::Answer& answer, const state::machine& after);
  /// A job that had begun by then has not ended.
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

  log_index last_;
  std::map<node_id, std::set<vm_id>> drained_;  // that it had when its drain began
  std::map<std::string, std::uint64_t> ids_;    // of all jobs that ever began, by their names
  std::map<std::uint64_t, job> running_;        // by id
};

}  // namespace blixard::sim
