// The owner of threads. All blocking work that is not an actor's runs on a worker.
//
//   start(job), ask(job)   on a new thread, which ends with the job
//   start_or_retry(job)    the same, for work that nobody could be given an error for
//   post(job)              in a queue; its threads start on demand, and stay
//
// A worker has a name, which its threads carry, and bounds on its threads and its queue. A thread
// that the host refuses is an error, never an exception. Its threads are watched
// (thread_watch.hpp). A job that runs for long is a loop around one of the waits below, or asks
// is_stopping(); nothing interrupts it otherwise.
//
// The destructor stops the worker, so declare it after everything that its jobs use. A new thread
// inherits the priority, capabilities, signal mask and network namespace of the one that starts it.
// All functions are thread-safe.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <future>
#include <list>
#include <memory>
#include <mutex>
#include <thread>
#include <tl/expected.hpp>
#include <type_traits>
#include <utility>
#include <vector>

#include "messages/errc.hpp"
#include "messages/host_report.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/base/os/thread_watch.hpp"

namespace blixard {

struct worker_bounds {
  std::size_t threads = 1;
  std::size_t queued = 0;  // jobs of post() that have not begun
};

class worker {
 public:
  using job = std::move_only_function<void()>;
  using outcome = tl::expected<void, error>;
  using clock = std::chrono::steady_clock;
  static constexpr clock::duration forever = std::chrono::years{100};

  /// `name` is a literal of at most 15 bytes. No thread starts yet.
  explicit worker(const char* name, worker_bounds bounds = {}) : name_(name), bounds_(bounds) {}
  ~worker() { stop(); }
  worker(const worker&) = delete;
  worker& operator=(const worker&) = delete;

  /// Errors: overloaded at a bound, unavailable after a stop, and no_thread(). The job then never
  /// runs.
  [[nodiscard]] outcome start(job work) { return start(work, {}); }
  /// Errors: as for start(), but no_thread() only if the worker has no thread at all.
  [[nodiscard]] outcome post(job work);
  /// If no thread starts now, check_all() tries again, and reports the worker meanwhile.
  void start_or_retry(job work);
  /// Like start(), for a job with a result. After an error, the result is `refused(error)`.
  template <class Work, class Refused>
  [[nodiscard]] auto ask(Work work, const Refused& refused) {
    using result = std::invoke_result_t<Work&>;
    const auto answer = std::make_shared<std::pair<result, std::promise<result>>>();
    auto out = answer->second.get_future();
    job compute = [answer, work = std::move(work)] mutable { answer->first = work(); };
    const auto started =
        start(compute, [answer] { answer->second.set_value(std::move(answer->first)); });
    if (!started) answer->second.set_value(result(refused(started.error())));
    return out;
  }
  template <class Work>
  [[nodiscard]] auto ask(Work work) {
    return ask(std::move(work), [](const error& why) { return tl::unexpected(why); });
  }

  /// Ends all waits, and refuses further jobs. Does not block.
  void request_stop();
  /// Also drops the queued jobs, and waits for the others. A job must not call it. It is final.
  void stop();
  [[nodiscard]] bool is_stopping() const noexcept {
    thread_watch::progress();
    return is_stopping_;
  }
  /// The same flag, for code that does not know the worker.
  [[nodiscard]] const std::atomic<bool>& stop_flag() const noexcept { return is_stopping_; }

  // The four waits end at a stop, and then return false.
  bool sleep(clock::duration time);
  /// Waits for wake(). One that has come since the last call counts too. For one thread only.
  bool wait(clock::duration timeout = forever);
  /// These wait for wake() like a condition variable does, on any number of threads. `held` is the
  /// owner's lock on what the caller waits for.
  bool wait(std::unique_lock<std::mutex>& held, clock::duration timeout = forever);
  template <class Predicate>
  bool wait(std::unique_lock<std::mutex>& held, clock::duration timeout, const Predicate& is_due) {
    const auto until = clock::now() + timeout;
    while (!is_due() && clock::now() < until && wait(held, until - clock::now())) {
    }
    return !is_stopping();
  }
  void wake();
  /// For a job that waits in poll(): returns an eventfd that wake() and a stop signal.
  [[nodiscard]] int wake_fd();

  /// Waits until all posted jobs are done, or until one has taken `limit`. A hung job therefore
  /// costs that time only once. Returns true if all are done.
  bool drain(clock::duration limit);

  /// Call it regularly, from one thread. Retries the jobs of start_or_retry(), and returns a worker
  /// that still lacks its thread, or else thread_watch::longest_stuck().
  [[nodiscard]] static stuck_worker check_all(std::uint64_t now_ms);
  /// Returns the error for a thread that the host has refused with this errno value.
  [[nodiscard]] static error no_thread(const char* name, int code);

 private:
  struct slot {
    job work;
    job then;  // runs when the thread no longer counts towards the bound
    std::thread thread;
    bool has_ended = false;
  };

  // These two take `work` only if they succeed.
  [[nodiscard]] outcome start(job& work, job then);
  [[nodiscard]] outcome add_thread(job& work, job then);  // requires mutex_
  [[nodiscard]] error refusal() const;
  void run(slot& own);
  void serve_queue();
  [[nodiscard]] std::size_t queued() const noexcept { return queue_.size() - next_; }

  const char* const name_;
  const worker_bounds bounds_;
  std::atomic<bool> is_stopping_{false};  // written under mutex_

  std::mutex mutex_;  // protects the members below
  std::condition_variable changed_;
  std::condition_variable has_job_;
  std::list<slot> threads_;
  std::size_t running_ = 0;  // the threads that count towards the bound
  std::uint64_t wakes_ = 0;
  bool is_woken_ = false;
  unique_fd wake_fd_;
  std::vector<job> queue_;  // from `next_` on; unlike a deque, it stops allocating
  std::size_t next_ = 0;
  std::size_t busy_ = 0;  // posted jobs that are running
  clock::time_point busy_since_;
};

}  // namespace blixard
