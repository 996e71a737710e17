// A thread that runs slow jobs one at a time, in order. It starts when the first job is posted.
#pragma once

#include <condition_variable>
#include <functional>
#include <mutex>
#include <system_error>
#include <thread>
#include <utility>

#include "runtime/net/routing/ring.hpp"

namespace blixard::disks {

/// Job must be default-constructible and movable.
template <class Job>
class worker {
 public:
  explicit worker(std::function<void(Job&)> run) : run_(std::move(run)) {}
  /// Waits for the running job and drops the queued ones.
  ~worker() {
    {
      const std::scoped_lock lock{mutex_};
      stopping_ = true;
    }
    woken_.notify_one();
    if (thread_.joinable()) thread_.join();
  }
  worker(const worker&) = delete;
  worker& operator=(const worker&) = delete;

  /// Queues a job. Call from one thread only. Returns false if the thread could not be started.
  [[nodiscard]] bool post(Job job) {
    if (!thread_.joinable()) {
      try {
        thread_ = std::thread{[this] { work(); }};
      } catch (const std::system_error&) {
        return false;
      }
    }
    {
      const std::scoped_lock lock{mutex_};
      jobs_.push_back(std::move(job));
    }
    woken_.notify_one();
    return true;
  }

 private:
  void work() {
    std::unique_lock lock{mutex_};
    for (;;) {
      woken_.wait(lock, [this] { return stopping_ || !jobs_.empty(); });
      if (stopping_) return;
      Job job = jobs_.pop_front();
      lock.unlock();
      run_(job);
      job = {};
      lock.lock();
    }
  }

  const std::function<void(Job&)> run_;
  std::mutex mutex_;
  std::condition_variable woken_;
  routing::ring<Job> jobs_;
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace blixard::disks
