#include "runtime/base/os/thread_watch.hpp"

#include <algorithm>
#include <mutex>
#include <vector>

namespace blixard {
namespace {

struct watched_threads {
  std::mutex mutex;
  std::vector<thread_watch*> all;
};

/// Never destroyed, because threads may outlive the static objects.
watched_threads& threads_of_process() {
  static auto* const threads = new watched_threads;
  return *threads;
}

}  // namespace

thread_watch::thread_watch(const char* name) : name_(name) {
  auto& threads = threads_of_process();
  const std::scoped_lock lock{threads.mutex};
  threads.all.push_back(this);
  current = this;
}

thread_watch::~thread_watch() {
  auto& threads = threads_of_process();
  const std::scoped_lock lock{threads.mutex};
  std::erase(threads.all, this);
  current = nullptr;
}

stuck_worker thread_watch::longest_stuck(std::uint64_t now_ms) {
  auto& threads = threads_of_process();
  const std::scoped_lock lock{threads.mutex};
  stuck_worker out;
  for (auto* one : threads.all) {
    auto seen = activity::advanced;
    if (one->activity_.compare_exchange_strong(seen, activity::unchanged)) one->since_ms_ = now_ms;
    const auto silent_ms = now_ms - std::min(now_ms, one->since_ms_);
    if (seen == activity::unchanged && silent_ms >= stuck_after_ms &&
        silent_ms / 1000 > out.seconds)
      out = {one->name_, static_cast<std::uint32_t>(silent_ms / 1000)};
  }
  return out;
}

}  // namespace blixard
