// Handles a node's stop signals for the whole lifetime of the process: SIGTERM, SIGINT and, if the
// node runs an interactive shell on its terminal, SIGHUP.
//
//   during startup    the process exits immediately; it has not acknowledged anything yet
//   while serving     fd() becomes readable, and the node shuts down gracefully
//   during shutdown   another SIGTERM or SIGINT, or a timeout, makes it exit immediately
//
// An immediate exit calls _exit(0). That is safe because everything acknowledged is on disk, and a
// node has to survive crashes anyway. A node without an interactive shell ignores SIGHUP, so it
// keeps running when its terminal (such as an SSH session) is closed. So does a node started with
// nohup.
#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <thread>

namespace blixard {

class stop_signals {
 public:
  /// Blocks the signals in this thread and in all threads started from it, so construct this object
  /// before starting any other thread.
  /// - `stop_max` is the timeout for a graceful shutdown.
  /// - `before_exit` is called on the signal thread before an immediate exit, with the reason to
  ///   log.
  /// - `stop_on_sighup` makes SIGHUP a stop signal, unless the process was started with SIGHUP
  ///   ignored.
  stop_signals(std::chrono::milliseconds stop_max, std::function<void(const char* why)> before_exit,
               bool stop_on_sighup = false);
  /// Stops the signal thread. The signals stay blocked.
  ~stop_signals();
  stop_signals(const stop_signals&) = delete;
  stop_signals& operator=(const stop_signals&) = delete;

  /// Marks the end of startup: after this call, a signal requests a graceful shutdown. Called once,
  /// by the constructing thread.
  void serving();
  /// Returns a descriptor that becomes readable once a stop is requested. Poll it, but never read
  /// it.
  [[nodiscard]] int fd() const noexcept { return event_; }
  [[nodiscard]] bool stop_requested() const noexcept {
    return stop_requested_.load(std::memory_order_acquire);
  }
  /// Returns the signal that requested the stop, or 0 if there has been no request.
  [[nodiscard]] int signal() const noexcept { return signal_.load(std::memory_order_acquire); }
  /// Sets the shutdown deadline to `stop_max` from now. Thread-safe.
  void allow(std::chrono::milliseconds stop_max);
  /// Requests a stop, like the first signal does. Thread-safe.
  void request_stop();
  /// Blocks until a stop is requested.
  void wait() const;

 private:
  void run();
  [[nodiscard]] bool wait_for_second_signal();

  using clock = std::chrono::steady_clock;
  const std::chrono::milliseconds stop_max_;
  const std::function<void(const char*)> before_exit_;
  const int event_;
  const bool stops_on_sighup_;  // true if SIGHUP is a stop signal
  // Writers: the constructing thread (serving_, ended_), the signal thread (stop_requested_,
  // signal_), and any thread (deadline_).
  std::atomic<bool> serving_{false};
  std::atomic<bool> stop_requested_{false};
  std::atomic<int> signal_{0};
  std::atomic<clock::rep> deadline_{0};  // when the shutdown times out
  std::atomic<bool> is_destroying_{false};
  std::thread thread_;
};

}  // namespace blixard
