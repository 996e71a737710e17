// The event loop. Each node has one, on a single thread, and all socket I/O runs on it
// (runtime/net/README.md). One iteration is called a turn:
//
//   epoll ─► socket handlers ─► timers ─► posted and local tasks ─► end-of-turn hooks
//             (read frames)                (hosted actors)            (flush once)
//
// A frame passes through the hosted actors in the turn in which it is read, and their output is
// sent in one gathered write at the end of that turn. This avoids thread switches and saves system
// calls.
//
// Waking: other threads post tasks to a lock-free stack. They write to an eventfd only if the loop
// is asleep in epoll, and only once per batch.
//
// The loop does not poll before it sleeps. That helps only if it has a core to itself; otherwise a
// round trip takes 1.4 times as long with 20 µs of polling, and 2.2 times as long with 50 µs.
//
// The loop does not depend on CAF: an actor is hosted by wrapping it in a `loop_task`.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <type_traits>
#include <utility>
#include <vector>

#include "runtime/net/io/timer_queue.hpp"

namespace blixard::net {

/// A unit of work for the loop thread. Tasks are linked intrusively, so queuing does not allocate
/// and a task can be in only one queue at a time. The loop does not own the task, which may delete
/// itself in `run` or `drop`.
class loop_task {
 public:
  /// Runs on the loop thread. The task may queue itself again.
  virtual void run() noexcept = 0;
  /// Called instead of `run` when the loop is destroyed first, on the destroying thread.
  virtual void drop() noexcept {}

  loop_task() = default;
  loop_task(const loop_task&) = delete;
  loop_task& operator=(const loop_task&) = delete;

  /// The intrusive queue link. Only the loop may use it.
  loop_task* next_in_queue = nullptr;

 protected:
  ~loop_task() = default;
};

/// Receives the readiness events (EPOLLIN, EPOLLOUT, ...) of a watched descriptor, on the loop
/// thread.
class io_handler {
 public:
  virtual void on_io(std::uint32_t events) noexcept = 0;

 protected:
  ~io_handler() = default;
};

/// Called once at the end of every turn. Loop thread.
class turn_hook {
 public:
  virtual void end_of_turn() noexcept = 0;

 protected:
  ~turn_hook() = default;
};

struct loop_config {
  // Maximum number of tasks to run before the sockets are polled again.
  std::size_t tasks_per_turn = 1024;
};

/// A snapshot of the loop's counters.
struct loop_stats {
  std::uint64_t turns = 0;
  std::uint64_t tasks = 0;   // posted and local
  std::uint64_t sleeps = 0;  // times the loop blocked in epoll
  std::uint64_t wakes = 0;   // eventfd writes by other threads
};

class loop {
 public:
  explicit loop(loop_config config = {});
  /// Drops the tasks that never ran. Precondition: the loop is not running.
  ~loop();
  loop(const loop&) = delete;
  loop& operator=(const loop&) = delete;

  /// Runs the loop on the calling thread until `stop`. Before returning, it runs the queued tasks
  /// and the hooks once more, so that pending output is flushed. May be called again.
  void run();
  /// Stops the loop. Any thread. If called before `run`, `run` returns without waiting for events.
  void stop() noexcept;

  /// Queues `t` to run on the loop. Any thread; tasks from one thread run in order. Never blocks or
  /// allocates.
  void post(loop_task& t) noexcept;
  /// Posts a callable, with one allocation. Any thread. If the loop is destroyed first, the
  /// callable is destroyed without being run.
  template <class F>
  requires std::is_invocable_v < std::decay_t<F>
  & > void post(F&& fn) { post(*new closure<std::decay_t<F>>(std::forward<F>(fn))); }

  /// Runs `t` later in this turn, before the end-of-turn hooks, or in the next turn if
  /// tasks_per_turn is reached. Loop thread only.
  void run_later(loop_task& t) noexcept;
  template <class F>
  requires std::is_invocable_v < std::decay_t<F>
  & > void run_later(F&& fn) { run_later(*new closure<std::decay_t<F>>(std::forward<F>(fn))); }

  /// True on the thread that is inside `run`.
  [[nodiscard]] bool in_loop() const noexcept;
  /// True while some thread is inside `run`. Any thread.
  [[nodiscard]] bool running() const noexcept;

  // Call the following on the loop thread, or from a single thread while the loop is not running.

  /// Watches `fd` for level-triggered events (EPOLL* bits). Returns 0 or errno. The handler must
  /// live until `unwatch`; after that it receives no events, not even those already fetched in this
  /// turn.
  int watch(int fd, std::uint32_t events, io_handler& handler);
  void change(int fd, std::uint32_t events) noexcept;
  /// Must be called before the descriptor is closed.
  void unwatch(int fd) noexcept;

  /// Runs `fn` once, after `delay_ns`.
  timer_id after(std::uint64_t delay_ns, std::function<void()> fn);
  /// Runs `fn` every `period_ns` without drift, starting one period from now. Precondition:
  /// period_ns > 0.
  timer_id every(std::uint64_t period_ns, std::function<void()> fn);
  /// Returns false if the timer has already fired or been cancelled.
  bool cancel(timer_id id) noexcept;

  /// Hooks run in the order they were added.
  void add_hook(turn_hook& hook);
  void remove_hook(turn_hook& hook) noexcept;

  /// Returns CLOCK_MONOTONIC. On the loop thread, the value is cached for the current turn.
  [[nodiscard]] std::uint64_t now_ns() const noexcept;

  /// Any thread.
  [[nodiscard]] loop_stats stats() const noexcept;

 private:
  template <class F>
  class closure final : public loop_task {
   public:
    explicit closure(F fn) : fn_(std::move(fn)) {}
    void run() noexcept override {
      std::unique_ptr<closure> self{this};
      fn_();
    }
    void drop() noexcept override { delete this; }

   private:
    F fn_;
  };

  struct impl;
  std::unique_ptr<impl> impl_;
};

/// CLOCK_MONOTONIC in nanoseconds.
[[nodiscard]] std::uint64_t monotonic_ns() noexcept;
/// CLOCK_BOOTTIME in nanoseconds, which includes the time the host was suspended. Any thread.
[[nodiscard]] std::uint64_t boottime_ns() noexcept;

}  // namespace blixard::net
