// What has to become of tasks, by the committed log alone. It shares no code with the state's
// rules.
//
//   one task per job      however often its beginning is said
//   cancel or end         an image comes only of a task that runs and was not cancelled before
//   tasks as the log says the state lists the jobs that have begun and not ended, and no others:
//                         none of a node that is down, or has been started again
//   drains end            when nothing is left on their node and its VMs run, and not before
//   drains are bounded    no move of a drain begins while as many are under way as are allowed
//   drains go on          when all is healed, each VM moves that a drain can move (ending.cpp)
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "messages/entry.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/machine.hpp"

namespace blixard::sim {

/// A VM without a disk that is to leave its node or to go back to one, and has a node to go to.
/// Empty: there is none.
[[nodiscard]] std::string vm_due_to_move(const state::machine& m);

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
  void check_bound(const state::machine& after, const pb::Node& node);

  log_index last_;
  std::map<node_id, std::set<vm_id>> drained_;  // that it had when its drain began
  std::map<node_id, std::size_t> moving_;       // for its drain, behind the entry before
  std::map<std::string, std::uint64_t> ids_;    // of all jobs that ever began, by their names
  std::map<std::uint64_t, job> running_;        // by id
};

}  // namespace blixard::sim
