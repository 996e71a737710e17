#include "runtime/base/os/background_writer.hpp"

#include <pthread.h>

#include <utility>

namespace blixard {

background_writer::background_writer(const char* name, std::function<void()> write,
                                     std::chrono::milliseconds interval)
    : write_(std::move(write)), interval_(interval), thread_([this, name] {
        ::pthread_setname_np(::pthread_self(), name);
        run();
      }) {}

background_writer::~background_writer() {
  {
    const std::scoped_lock lock{mutex_};
    is_stopping_ = true;
  }
  changed_.notify_all();
  thread_.join();
  write_();
}

void background_writer::request() {
  const std::scoped_lock lock{mutex_};
  if (!is_requested_ && !is_writing_) busy_since_ = std::chrono::steady_clock::now();
  is_requested_ = true;
  changed_.notify_all();
}

bool background_writer::wait(std::chrono::milliseconds limit) {
  std::unique_lock lock{mutex_};
  return changed_.wait_until(lock, busy_since_ + limit,
                             [this] { return !is_requested_ && !is_writing_; });
}

void background_writer::run() {
  const auto has_work = [this] { return is_requested_ || is_stopping_; };
  for (std::unique_lock lock{mutex_};;) {
    if (interval_.count() == 0)
      changed_.wait(lock, has_work);
    else
      changed_.wait_for(lock, interval_, has_work);
    if (is_stopping_) return;
    is_requested_ = false;
    is_writing_ = true;
    busy_since_ = std::chrono::steady_clock::now();
    lock.unlock();
    write_();
    lock.lock();
    is_writing_ = false;
    changed_.notify_all();
  }
}

}  // namespace blixard
