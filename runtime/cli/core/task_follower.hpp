// Follows a task of the cluster until it ends, and reports its steps and progress (INTERNAL to the
// procedures). The cluster does the work, so an interruption or a timeout ends only the waiting.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

/// Sends a query with a short timeout, for procedures that poll.
[[nodiscard]] task::step send_poll(const pb::Query& query);
/// Returns true if a poll failed only because a node or the leader was unavailable.
[[nodiscard]] bool is_worth_polling_again(const command_result& r);
/// Returns "12 of 17 VMs", "80 %" or "downloading, 43 % of 2.1G".
[[nodiscard]] std::string task_progress_text(const pb::Task& t);
/// Returns what a task is waiting for, as one line.
[[nodiscard]] std::string waits_text(const pb::Task& task);

[[nodiscard]] tl::expected<request, error> workflow_request(pb::WorkflowStart what,
                                                            const request_context& c);

class task_follower {
 public:
  explicit task_follower(const procedure_plan& plan);

  /// Called once for each step that has ended, instead of the usual note.
  std::function<void(const pb::TaskStep&)> on_step;

  /// Sends a pb::WorkflowStart, and follows the task in its answer.
  [[nodiscard]] task::step start(tl::expected<request, error> what, task_clock now);
  [[nodiscard]] task::step follow(std::uint64_t id, task_clock now);
  /// Returns nullopt once the waiting is over; see end().
  [[nodiscard]] std::optional<task::step> on_reply(const reply& r, task_clock now);
  [[nodiscard]] task::step on_timer() const;

  [[nodiscard]] std::uint64_t id() const noexcept { return id_; }
  /// Returns the task as it was last seen.
  [[nodiscard]] const pb::Task& seen() const noexcept { return seen_; }
  [[nodiscard]] bool has_ended() const noexcept { return seen_.state() != pb::Task::RUNNING; }
  /// Returns true if an earlier request had started the task.
  [[nodiscard]] bool was_running() const noexcept { return was_running_; }
  [[nodiscard]] bool is_out_of_contact() const noexcept { return silent_until_.has_value(); }
  [[nodiscard]] bool has_timed_out(task_clock now) const {
    return has_limit_ && until_.passed(now);
  }
  /// Returns the outcome, without an answer: the task's failure, or why the waiting has ended.
  [[nodiscard]] const command_result& end() const noexcept { return end_; }
  [[nodiscard]] std::string background_hint() const;

 private:
  [[nodiscard]] std::optional<task::step> wait(task_clock now, std::string note);
  [[nodiscard]] std::string report_ended_steps();
  [[nodiscard]] std::nullopt_t end_with(error why);

  const std::uint32_t timeout_ms_;
  const bool has_limit_;
  std::uint64_t id_ = 0;
  bool was_running_ = false;
  deadline until_;
  std::optional<deadline> silent_until_;
  std::uint32_t pause_ms_ = 0;
  pb::Task seen_;
  std::set<std::uint32_t> reported_;  // step numbers
  command_result end_;
};

/// A command whose request starts a workflow. It follows the task, and then makes its result.
class workflow_procedure : public procedure {
 public:
  explicit workflow_procedure(const procedure_plan& plan)
      : inv_(plan.inv), op_(plan.op), timeout_ms_(plan.timeout_ms), follower_(plan) {}

  task::step start(task_clock now) override;
  task::step on_reply(const reply& r, task_clock now, std::size_t which) override;
  task::step on_timer(task_clock now) override;
  [[nodiscard]] std::string background_hint() const override { return follower_.background_hint(); }
  [[nodiscard]] std::uint64_t background_task() const override { return follower_.id(); }

 protected:
  /// Called when the task has succeeded. If it sends a request, the answer goes to on_result().
  [[nodiscard]] virtual task::step on_success(task_clock now) = 0;
  [[nodiscard]] virtual task::step on_result(command_result got);
  /// Ends the command successfully, with this answer and the task's id.
  [[nodiscard]] task::step finish_with_answer(pb::Answer answer) const;

  const invocation inv_;
  const operation_id op_;
  const std::uint32_t timeout_ms_;
  task_follower follower_;
};

}  // namespace blixard::cli
