#include "runtime/guard/process/fence.hpp"

#include <poll.h>
#include <unistd.h>

#include <csignal>
#include <future>
#include <utility>

namespace blixard::vm {

void kill_vm_processes(pid_t vm, const vm_cgroup& group) noexcept {
  ::kill(-vm, SIGKILL);
  ::kill(vm, SIGKILL);
  group.kill();
}

fence::fence(pid_t vm, const vm_cgroup& group, std::shared_ptr<const lease_page> lease,
             lease_timer timer)
    : vm_(vm),
      group_(group),
      timer_(std::move(timer)),
      lease_(std::move(lease)),
      freezer_(::getpid(), group.path()) {}

worker::outcome fence::start() {
  // The thread's first check allocates its heap, which must exist when the guard locks its memory.
  std::promise<void> has_begun;
  const auto begun = has_begun.get_future();
  auto started = thread_.start([this, has_begun = std::move(has_begun)]() mutable {
    (void)check();
    has_begun.set_value();
    for (pollfd due{timer_.fd(), POLLIN, 0}; check();) ::poll(&due, 1, -1);
  });
  if (started) begun.wait();
  return started;
}

fence::~fence() {
  const std::scoped_lock lock{mutex_};
  thread_.request_stop();
  timer_.wake_at(0);
}

/// Freezes the VM, or sets the timer to the deadline. Returns false if the thread must end.
bool fence::check() {
  const std::scoped_lock lock{mutex_};
  if (thread_.is_stopping() || !lease_) return false;
  const auto deadline_ns = lease_->current().deadline_ns;
  if (boottime_ns() >= deadline_ns) freeze_locked();
  timer_.wake_at(is_frozen_ ? UINT64_MAX : deadline_ns);
  return true;
}

void fence::freeze_locked() {
  if (std::exchange(is_frozen_, true)) return;
  was_killed_ = !freezer_.freeze();
  if (was_killed_) kill_vm_processes(vm_, group_);
  if (freeze_relay_) freeze_relay_(true);
}

bool fence::freeze() {
  const std::scoped_lock lock{mutex_};
  freeze_locked();
  return !was_killed_;
}

bool fence::thaw(std::shared_ptr<const lease_page> lease) {
  const std::scoped_lock lock{mutex_};
  if (!lease->valid_at(boottime_ns())) return false;
  lease_.swap(lease);  // unmapping the old page can wait for its drive, so the caller does that
  is_frozen_ = false;
  freezer_.thaw();
  if (freeze_relay_) freeze_relay_(false);
  timer_.wake_at(0);
  return true;
}

bool fence::is_frozen() {
  const std::scoped_lock lock{mutex_};
  return is_frozen_;
}

void fence::signal_unless_frozen(int signal) {
  const std::scoped_lock lock{mutex_};
  if (!is_frozen_) ::kill(-vm_, signal);
}

void fence::set_relay(std::function<void(bool)> freeze_relay) {
  const std::scoped_lock lock{mutex_};
  freeze_relay_.swap(freeze_relay);
  if (is_frozen_ && freeze_relay_) freeze_relay_(true);
}

}  // namespace blixard::vm
