// A thread-safe wrapper around local_tasks. A node's threads register long-running work here, so
// that the cluster can list it as tasks and cancel it. The images actor exchanges the commands and
// responses with the cluster.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <utility>

#include "messages/domain/principal.hpp"
#include "runtime/images/local_tasks.hpp"

namespace blixard::images {

struct locked_tasks {
  explicit locked_tasks(local_tasks first) : all(std::move(first)) {}

  std::mutex mutex;  // protects `all`; held only briefly
  local_tasks all;
};

/// A handle for one unit of work. Thread-safe. Destroying it before the work has ended cancels the
/// task.
class running_task {
 public:
  /// Creates a handle without a task. The work is not reported and cannot be cancelled.
  running_task() = default;
  running_task(std::shared_ptr<locked_tasks> board, std::uint64_t number)
      : board_(std::move(board)), number_(number) {}
  ~running_task();
  running_task(running_task&&) noexcept = default;
  running_task& operator=(running_task&& other) noexcept;

  void progress(pb::Task::Step step, std::uint64_t done, std::uint64_t total) const;
  /// Reports that nobody uses the work, which ends at that time unless progress() follows.
  void idle_until(std::int64_t unix_ms) const;
  void done() const { end(make_error(errc::ok, {})); }
  void cancel() const;
  /// Only the first call counts.
  void end(const error& how) const;
  [[nodiscard]] local_tasks::task_status status() const;

 private:
  std::shared_ptr<locked_tasks> board_;
  std::uint64_t number_ = 0;
};

class task_board {
 public:
  explicit task_board(node_id self);

  /// See local_tasks::begin. Thread-safe.
  [[nodiscard]] running_task begin(pb::Task what, const principal& by);

  /// Calls `f(local_tasks&)` under the lock.
  template <class F>
  auto with(F&& f) {
    const std::scoped_lock lock{tasks_->mutex};
    return std::forward<F>(f)(tasks_->all);
  }

 private:
  const std::shared_ptr<locked_tasks> tasks_;  // running tasks may outlive the board
};

}  // namespace blixard::images
