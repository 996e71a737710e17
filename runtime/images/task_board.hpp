// Where the threads of a node enter their long work, so that the cluster shows it as tasks and can
// cancel it: local_tasks behind a lock. The images actor carries the words both ways.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <utility>

#include "runtime/images/local_tasks.hpp"

namespace blixard::images {

struct locked_tasks {
  explicit locked_tasks(local_tasks first) : all(std::move(first)) {}

  std::mutex mutex;  // protects `all`; held for a moment
  local_tasks all;
};

/// One piece of work; any thread. If it is dropped before its end, it was given up.
class running_task {
 public:
  /// Work that is no task: nobody hears of it, and nobody stops it.
  running_task() = default;
  running_task(std::shared_ptr<locked_tasks> board, std::uint64_t number)
      : board_(std::move(board)), number_(number) {}
  ~running_task();
  running_task(running_task&&) noexcept = default;
  running_task& operator=(running_task&& other) noexcept;

  void progress(pb::Task::Step step, std::uint64_t done, std::uint64_t total) const;
  void done() const { end(make_error(errc::ok, {})); }
  void give_up() const;
  /// The first end counts.
  void end(const error& how) const;
  [[nodiscard]] local_tasks::standing standing() const;

 private:
  std::shared_ptr<locked_tasks> board_;
  std::uint64_t number_ = 0;
};

class task_board {
 public:
  explicit task_board(node_id self);

  /// From now on the cluster knows tasks. Work that began before is none.
  void open() noexcept { is_open_ = true; }
  /// As local_tasks::begin. Any thread.
  [[nodiscard]] running_task begin(pb::Task what, const pb::Who& who);

  /// Calls `f(local_tasks&)` under the lock.
  template <class F>
  auto with(F&& f) {
    const std::scoped_lock lock{tasks_->mutex};
    return std::forward<F>(f)(tasks_->all);
  }

 private:
  const std::shared_ptr<locked_tasks> tasks_;  // running tasks may outlive the board
  std::atomic<bool> is_open_{false};           // writer: the images actor
};

}  // namespace blixard::images
