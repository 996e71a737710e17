// Tracks a node's jobs as cluster tasks (runtime/state/rules/cluster/tasks.hpp): produces the
// commands that report them, and detects cancellations. Pure, so that the simulator can run it.
//
//   begin ─► TaskBegin (retried) ─► task id ─► TaskSay at every 10% ─► TaskSay: ended
//                                     └─► refresh(): cancelled or removed ─► `stop`
//
// TaskBegin has an operation id, so it is applied once however often it is sent. Later commands
// carry the task id and may be applied twice. The work itself never waits for any of these
// commands.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "messages/domain/principal.hpp"
#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::images {

/// Returns true if the same request may succeed shortly. This includes `unsupported`, because a
/// cluster that has just started has not yet established that all members support the request.
[[nodiscard]] bool may_work_later(errc code) noexcept;

class local_tasks {
 public:
  /// Limits the tasks whose end has not been reported yet. Further work runs without a task.
  static constexpr std::size_t open_max = 64;

  struct timing {
    std::uint64_t answer_ns = 6'000'000'000;  // resend after this time without a response
    std::uint64_t pause_ns = 1'000'000'000;   // after a failure, and between progress reports
    std::uint64_t slow_ns = 5'000'000'000;    // report interval within the same 10%
  };
  /// The cluster's view of one unit of work.
  struct task_status {
    bool is_known = true;  // false until TaskBegin has been answered
    std::uint64_t id = 0;  // 0 if the work has no task
    std::optional<error> stop;
  };
  struct proposal {
    std::uint64_t number = 0;
    pb::Command command;
  };

  /// `process_id` is a random number that is unique to this process.
  local_tasks(node_id self, std::uint64_t process_id, timing times);

  /// Starts tracking work. Returns its local number, or 0 if there are too many tasks. `what` is
  /// the task for pb::TaskBegin.
  [[nodiscard]] std::uint64_t begin(pb::Task what, const principal& by);
  void progress(std::uint64_t number, const pb::Task::Progress& now);
  /// Records the result; errc::ok means success. Only the first call counts.
  void end(std::uint64_t number, const error& how);
  /// Releases the entry once its status is no longer needed. @pre The work has ended.
  void forget(std::uint64_t number);
  [[nodiscard]] task_status status_of(std::uint64_t number) const;

  /// Returns the commands to propose. `incarnation` is the one with which this node has registered.
  [[nodiscard]] std::vector<proposal> due_proposals(std::uint64_t incarnation,
                                                    std::uint64_t now_ns);
  void on_answer(const proposal& sent, const pb::Answer& answer, std::uint64_t now_ns);
  /// Returns true if a task is running, so that refresh() must be called to detect its
  /// cancellation.
  [[nodiscard]] bool needs_refresh() const;
  /// Passes in this node's tasks as of log index `at`.
  void refresh(log_index at, const pb::TaskItems& rows);

 private:
  struct work {
    work(pb::Task task, principal caller) : what(std::move(task)), by(std::move(caller)) {}
    pb::Task what;  // includes the latest progress
    principal by;
    task_status status{.is_known = false, .id = 0, .stop = {}};
    std::optional<pb::Command>
        begin_command;  // the pending TaskBegin, which may already be applied
    pb::Task::Progress sent;
    std::uint64_t sent_ns = 0;
    std::uint64_t not_before_ns = 0;
    std::optional<error> end;
    bool is_closed = false;  // the cluster has no row for this task and will never have one
    bool is_forgotten = false;
  };

  [[nodiscard]] std::optional<pb::Command> next_command(work& w, std::uint64_t incarnation,
                                                        std::uint64_t now_ns);
  [[nodiscard]] bool has_updates(const work& w, std::uint64_t now_ns) const;
  static void on_begin_response(work& w, const pb::Answer& answer);

  const node_id self_;
  const std::string client_;  // client id for operation ids
  const timing times_;
  std::uint64_t last_number_ = 0;
  std::uint64_t last_seq_ = 0;
  std::map<std::uint64_t, work> work_;  // by local number
};

}  // namespace blixard::images
