// Notices threads that are stuck: they neither wait for work nor make progress.
//
// A watched thread only sets a flag, so hot paths read no clock and take no lock. A periodic check
// clears the flag, and finds the threads that have not set it again. File I/O (file_io.hpp), a
// worker's waits and worker::is_stopping() all set it, so most code needs no call of its own. A
// thread that keeps polling for something that never happens does not count as stuck.
#pragma once

#include <atomic>
#include <cstdint>

#include "messages/host_report.hpp"

namespace blixard {

/// Watches the calling thread while this object exists. Every thread of a worker has one.
class thread_watch {
 public:
  static constexpr std::uint64_t stuck_after_ms = 60'000;

  /// `name` must outlive this object.
  explicit thread_watch(const char* name);
  ~thread_watch();
  thread_watch(const thread_watch&) = delete;
  thread_watch& operator=(const thread_watch&) = delete;

  /// Records that the calling thread has got further. Any thread may call it.
  static void progress() noexcept { set(activity::advanced); }

  /// Marks a wait that may take any time: for work, or for another watched thread or a program.
  struct idle {
    idle() noexcept { set(activity::waiting); }
    ~idle() { progress(); }
    idle(const idle&) = delete;
    idle& operator=(const idle&) = delete;
  };

  /// Returns the thread that has been stuck the longest, or no name. A thread's time counts from
  /// the first call that saw its last progress, so call it regularly. `now_ms` is monotonic.
  [[nodiscard]] static stuck_worker longest_stuck(std::uint64_t now_ms);

 private:
  enum class activity : std::uint8_t { waiting, advanced, unchanged };

  static void set(activity now) noexcept {
    if (current != nullptr) current->activity_.store(now, std::memory_order_relaxed);
  }

  static constinit inline thread_local thread_watch* current = nullptr;
  const char* const name_;
  // The thread writes `waiting` and `advanced`; longest_stuck() turns the latter into `unchanged`.
  std::atomic<activity> activity_{activity::advanced};
  std::uint64_t since_ms_ = 0;  // only for longest_stuck()
};

}  // namespace blixard
