// SIGTERM and SIGINT of a node, and SIGHUP where it has a shell on its terminal: always heard, from
// the first moment to the last.
//
//     while it starts      the process ends at once: nothing was promised to anybody yet
//     while it serves      told: fd() is readable, and the node stops in an orderly way
//     while it stops       another one but SIGHUP, or a stop that takes too long, ends it at once
//
// At once means _exit(0): what was acknowledged is on the disk, and a node must survive worse than
// this. A node without a shell on its terminal goes on when that is closed, whoever started it
// there (ssh), as does one under nohup.
#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <thread>

namespace blixard {

class stop_signals {
 public:
  /// Blocks them in this thread and in all that it starts from now on: construct it before
  /// any other thread. `stop_max`: how long an orderly stop may take. `leaving` is called, in a
  /// thread of this object, before the process ends at once, with the reason (for the log).
  /// `on_terminal`: SIGHUP is one of them, unless whoever started the process ignores it.
  stop_signals(std::chrono::milliseconds stop_max, std::function<void(const char* why)> leaving,
               bool on_terminal = false);
  /// Ends the thread. The signals stay blocked.
  ~stop_signals();
  stop_signals(const stop_signals&) = delete;
  stop_signals& operator=(const stop_signals&) = delete;

  /// From now on a signal asks for an orderly stop. Called once, by the constructing thread.
  void serving();
  /// Readable from the moment on that the node is told to stop; never read it.
  [[nodiscard]] int fd() const noexcept { return event_; }
  [[nodiscard]] bool told() const noexcept { return told_.load(std::memory_order_acquire); }
  /// By which signal; 0: not told yet.
  [[nodiscard]] int signal() const noexcept { return signal_.load(std::memory_order_acquire); }
  /// The stop may take that long from now on. Any thread.
  void allow(std::chrono::milliseconds stop_max);
  /// As if a first signal had come. Any thread.
  void tell();
  /// Returns when told.
  void wait() const;

 private:
  void run();
  [[nodiscard]] bool told_again_in_time();

  using clock = std::chrono::steady_clock;
  const std::chrono::milliseconds stop_max_;
  const std::function<void(const char*)> leaving_;
  const int event_;
  const bool hangs_up_;  // with the terminal
  // Writers: the constructing thread (serving_, ended_), the signal thread (told_, signal_), any
  // (until_).
  std::atomic<bool> serving_{false};
  std::atomic<bool> told_{false};
  std::atomic<int> signal_{0};
  std::atomic<clock::rep> until_{0};  // when a stop has taken too long
  std::atomic<bool> ended_{false};
  std::thread thread_;
};

}  // namespace blixard
