#include "runtime/base/os/worker.hpp"

#include <pthread.h>
#include <sys/eventfd.h>

#include <string>
#include <system_error>

#include "runtime/base/os/system.hpp"

namespace blixard {
namespace {

/// The jobs of start_or_retry() that wait for a thread. Its mutex comes before a worker's.
struct jobs_without_thread {
  std::mutex mutex;
  std::list<std::pair<worker*, worker::job>> all;
};

/// Never destroyed, because workers may outlive the static objects.
jobs_without_thread& retried_jobs() {
  static auto* const jobs = new jobs_without_thread;
  return *jobs;
}

}  // namespace

// ---------------------------------------------------------------- starting

error worker::no_thread(const char* name, int code) {
  auto out = system_error(std::string{"cannot start a thread for "} + name, code);
  out.hint = "free memory or end processes on that host, or raise TasksMax or kernel.pid_max";
  return out;
}

error worker::refusal() const {
  if (is_stopping_) return make_error(errc::unavailable, "the node is stopping");
  return {errc::overloaded, std::string{"the worker "} + name_ + " is busy", "try again", 1000};
}

worker::outcome worker::add_thread(job& work, job then) {
  if (is_stopping_ || running_ >= bounds_.threads) return tl::unexpected(refusal());
  threads_.remove_if([](slot& one) {
    if (one.has_ended) one.thread.join();
    return one.has_ended;
  });
  auto& own = threads_.emplace_back();
  own.work = std::move(work);
  own.then = std::move(then);
  try {
    own.thread = std::thread{[this, &own] { run(own); }};
  } catch (const std::system_error& e) {
    work = std::move(own.work);
    threads_.pop_back();
    return tl::unexpected(no_thread(name_, e.code().value()));
  }
  ++running_;
  return {};
}

worker::outcome worker::start(job& work, job then) {
  const std::scoped_lock lock{mutex_};
  return add_thread(work, std::move(then));
}

void worker::run(slot& own) {
  ::pthread_setname_np(::pthread_self(), name_);
  {
    const thread_watch watch{name_};
    std::exchange(own.work, nullptr)();
  }
  std::unique_lock lock{mutex_};
  --running_;
  if (own.then) {
    lock.unlock();
    std::exchange(own.then, nullptr)();
    lock.lock();
  }
  own.has_ended = true;
}

void worker::start_or_retry(job work) {
  if (start(work, {})) return;
  auto& retried = retried_jobs();
  const std::scoped_lock lock{retried.mutex};
  if (!is_stopping_) retried.all.emplace_back(this, std::move(work));
}

stuck_worker worker::check_all(std::uint64_t now_ms) {
  auto out = thread_watch::longest_stuck(now_ms);
  auto& retried = retried_jobs();
  const std::scoped_lock lock{retried.mutex};
  retried.all.remove_if([&out](auto& one) {
    const auto started = one.first->start(one.second, {});
    if (!started && started.error().system_code != 0 && !out.has_no_thread)
      out = {.name = one.first->name_, .has_no_thread = true};
    return started.has_value();
  });
  return out;
}

// ---------------------------------------------------------------- the queue

worker::outcome worker::post(job work) {
  std::unique_lock lock{mutex_};
  if (is_stopping_ || queued() >= bounds_.queued) return tl::unexpected(refusal());
  if (queued() + busy_ >= running_ && running_ < bounds_.threads) {
    job serve = [this] { serve_queue(); };
    if (auto added = add_thread(serve, {}); !added && running_ == 0) return added;
  }
  if (queued() + busy_ == 0) busy_since_ = clock::now();
  queue_.push_back(std::move(work));
  lock.unlock();
  has_job_.notify_one();
  return {};
}

void worker::serve_queue() {
  for (std::unique_lock lock{mutex_};;) {
    {
      const thread_watch::idle waiting;
      has_job_.wait(lock, [this] { return is_stopping_ || queued() != 0; });
    }
    if (is_stopping_) return;
    auto work = std::move(queue_[next_++]);
    if (next_ >= queued())
      queue_.erase(queue_.begin(), queue_.begin() + static_cast<long>(std::exchange(next_, 0)));
    ++busy_;
    busy_since_ = clock::now();
    lock.unlock();
    std::exchange(work, nullptr)();
    lock.lock();
    if (--busy_ + queued() == 0) changed_.notify_all();
  }
}

bool worker::drain(clock::duration limit) {
  std::unique_lock lock{mutex_};
  const auto is_drained = [this] { return queued() + busy_ == 0; };
  changed_.wait_until(lock, busy_since_ + limit, [&] { return is_drained() || is_stopping_; });
  return is_drained();
}

// ---------------------------------------------------------------- waiting and stopping

bool worker::sleep(clock::duration time) {
  const thread_watch::idle waiting;
  std::unique_lock lock{mutex_};
  return !changed_.wait_for(lock, time, [this] { return is_stopping_.load(); });
}

bool worker::wait(clock::duration timeout) {
  const thread_watch::idle waiting;
  std::unique_lock lock{mutex_};
  changed_.wait_for(lock, timeout, [this] { return is_stopping_ || is_woken_; });
  is_woken_ = false;
  return !is_stopping_;
}

bool worker::wait(std::unique_lock<std::mutex>& held, clock::duration timeout) {
  {
    const thread_watch::idle waiting;
    std::unique_lock lock{mutex_};
    held.unlock();
    changed_.wait_for(lock, timeout,
                      [this, seen = wakes_] { return is_stopping_ || wakes_ != seen; });
  }
  held.lock();
  return !is_stopping_;
}

void worker::wake() {
  const std::scoped_lock lock{mutex_};
  ++wakes_;
  is_woken_ = true;
  if (wake_fd_) (void)::eventfd_write(wake_fd_.get(), 1);
  changed_.notify_all();
}

int worker::wake_fd() {
  const std::scoped_lock lock{mutex_};
  if (!wake_fd_) wake_fd_ = unique_fd{::eventfd(wakes_ == 0 ? 0 : 1, EFD_CLOEXEC | EFD_NONBLOCK)};
  return wake_fd_.get();
}

void worker::request_stop() {
  {
    const std::scoped_lock lock{mutex_};
    is_stopping_ = true;
  }
  has_job_.notify_all();
  wake();
}

void worker::stop() {
  request_stop();
  auto& retried = retried_jobs();
  decltype(retried.all) unstarted;  // like `dropped`, destroyed without a lock
  std::unique_lock lock{retried.mutex};
  for (auto at = retried.all.begin(); at != retried.all.end();)
    if (const auto one = at++; one->first == this)
      unstarted.splice(unstarted.end(), retried.all, one);
  lock.unlock();
  lock = std::unique_lock{mutex_};
  std::list<slot> threads;
  threads.swap(threads_);
  const auto dropped = std::exchange(queue_, {});
  next_ = 0;
  lock.unlock();
  const thread_watch::idle waiting;
  for (auto& one : threads) one.thread.join();
}

}  // namespace blixard
