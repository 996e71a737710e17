// A thread that writes files on behalf of a thread that must not wait for a drive.
//
// The owner keeps what is to be written, and calls request(). The thread then calls the owner's
// function, once for all requests that arrived while it was busy, so nothing queues up here. No
// lock is held during that call. All functions are thread-safe.
#pragma once

#include <chrono>
#include <condition_variable>
#include <functional>
#include <mutex>
#include <thread>

namespace blixard {

class background_writer {
 public:
  /// `name` has at most 15 bytes. With an `interval`, `write` is also called that often.
  background_writer(const char* name, std::function<void()> write,
                    std::chrono::milliseconds interval = {});
  /// Calls `write` a last time, and so waits for the drive.
  ~background_writer();
  background_writer(const background_writer&) = delete;
  background_writer& operator=(const background_writer&) = delete;

  void request();
  /// Waits until all requests are done, or until one call of `write` has taken `limit`. A hung
  /// drive therefore costs that time only once. Returns true if all requests are done.
  bool wait(std::chrono::milliseconds limit);

 private:
  void run();

  const std::function<void()> write_;
  const std::chrono::milliseconds interval_;
  std::mutex mutex_;
  std::condition_variable changed_;
  std::chrono::steady_clock::time_point busy_since_;
  bool is_requested_ = false;
  bool is_writing_ = false;
  bool is_stopping_ = false;
  std::thread thread_;
};

}  // namespace blixard
