// Paces low-priority work in a dedicated thread, so that it does not delay latency-sensitive
// threads.
//
// When all CPUs are busy, even a low-priority thread occasionally gets a whole scheduler tick
// (typically 4 ms), and another thread has to wait that long. The background thread therefore works
// in short time slices and sleeps briefly between them, which lets a waiting thread run
// immediately. Unlike a SCHED_IDLE thread it cannot starve, because it is scheduled normally.
//
// Freeing memory that another thread allocated is also paced, because that thread has to sort the
// freed chunks (os/heap.hpp).
#pragma once

#include <sys/resource.h>

#include <chrono>
#include <thread>

#include "runtime/base/os/thread_watch.hpp"

namespace blixard {

class background {
 public:
  static constexpr std::chrono::microseconds time_slice{500};
  static constexpr std::chrono::microseconds rest_time{50};

  /// Lowers the priority of the calling thread only (nice 10).
  background() noexcept { (void)setpriority(PRIO_PROCESS, 0, 10); }

  /// Sleeps briefly if the time slice is used up. Call it between steps that are much shorter than
  /// a time slice.
  void sleep_if_slice_used() {
    thread_watch::progress();
    if (std::chrono::steady_clock::now() - since_ >= time_slice) rest();
  }
  void rest() {
    std::this_thread::sleep_for(rest_time);
    since_ = std::chrono::steady_clock::now();
  }
  /// Call this between leaves when freeing a cow_tree. Every eighth call sleeps, which limits the
  /// rate to 264 objects in one burst and 5,000 in 10 ms.
  void throttle_freeing() {
    thread_watch::progress();
    if (++freed_ % 8 == 0) std::this_thread::sleep_for(10 * rest_time);
  }

 private:
  std::chrono::steady_clock::time_point since_ = std::chrono::steady_clock::now();
  unsigned freed_ = 0;
};

}  // namespace blixard
