#include "runtime/vm/host/second_fence.hpp"

#include <poll.h>

#include <utility>
#include <vector>

#include "messages/limits.hpp"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/process.hpp"
#include "runtime/guard/process/child.hpp"

namespace blixard::vm {

static_assert(std::chrono::nanoseconds{second_fence::delay_ns} +
                  std::chrono::milliseconds{freezer::freeze_within_ms} <
              limits::lease_margin);

second_fence::second_fence(std::shared_ptr<const lease_page> lease) : lease_(std::move(lease)) {
  thread_.start_or_retry([this] {
    // Without a timer, poll() ignores the descriptor.
    constexpr int interval_ms = lease_watch::poll_interval_ns / 1'000'000;
    for (pollfd due{timer_.fd(), POLLIN, 0}; check();) {
      const thread_watch::idle waiting;
      ::poll(&due, 1, due.fd < 0 ? interval_ms : -1);
    }
  });
}

second_fence::~second_fence() {
  const std::scoped_lock lock{mutex_};
  thread_.request_stop();
  timer_.wake_at(0);
}

void second_fence::watch(std::uint64_t vm, target processes) {
  freezer own{processes.guard, processes.cgroup};
  if (processes.is_frozen) own.take_over();
  const std::scoped_lock lock{mutex_};
  if (const auto old = vms_.find(vm); old != vms_.end() && old->second.processes.is_frozen) return;
  if (processes.is_frozen) timer_.wake_at(0);
  vms_.insert_or_assign(vm, watched{std::move(processes), std::move(own)});
}

void second_fence::forget(std::uint64_t vm) {
  const std::scoped_lock lock{mutex_};
  vms_.erase(vm);
}

/// Does what is due, and sets the timer. Returns false if the thread must end.
bool second_fence::check() {
  const std::scoped_lock lock{mutex_};
  if (thread_.is_stopping()) return false;
  const auto deadline_ns = lease_->current().deadline_ns;
  const auto now_ns = boottime_ns();
  if (now_ns < deadline_ns) thaw_all();
  if (now_ns >= deadline_ns + delay_ns) freeze_all();
  timer_.wake_at(now_ns < deadline_ns ? deadline_ns + delay_ns
                                      : now_ns + lease_watch::poll_interval_ns);
  return true;
}

void second_fence::freeze_all() {
  std::vector<watched*> running;
  for (auto& [id, vm] : vms_) {
    const auto& guard = vm.processes;
    // If /proc cannot be read for lack of descriptors, the next check tries again.
    if (vm.is_checked || process_start_time(guard.guard) != guard.guard_start ||
        descendants_of(guard.guard).empty())
      continue;
    vm.is_checked = true;
    if (vm.own_freezer.is_frozen()) continue;
    vm.own_freezer.request();  // first for all VMs, so that none waits for a slow one
    running.push_back(&vm);
  }
  const auto until_ms = monotonic_ms() + freezer::freeze_within_ms;
  for (auto* vm : running) {
    auto& processes = vm->processes;
    processes.is_frozen = true;
    if (vm->own_freezer.await_request(until_ms) || lease_->valid_at(boottime_ns())) {
      processes.notify(action::froze);
      continue;
    }
    processes.notify(action::kills);
    const auto all = descendants_of(processes.guard);
    kill_process(open_process(processes.guard, processes.guard_start));
    for (const auto& one : all) kill_process(open_process(one.pid, one.start_time));
    kill_cgroup(processes.cgroup);
  }
}

void second_fence::thaw_all() {
  for (auto& [id, vm] : vms_) {
    vm.is_checked = false;
    if (!std::exchange(vm.processes.is_frozen, false)) continue;
    vm.own_freezer.thaw();
    vm.processes.notify(action::thawed);
  }
}

}  // namespace blixard::vm
