#include "runtime/guard/process/freezer.hpp"

#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <vector>

#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/process/cgroup.hpp"

namespace blixard::vm {
namespace {

constexpr int poll_interval_ms = 1;

/// Polls until `done` returns true. Returns false on timeout.
template <class Done>
bool wait_for(std::uint64_t until_ms, Done&& done) {
  while (!done()) {
    if (monotonic_ms() >= until_ms) return false;
    ::poll(nullptr, 0, poll_interval_ms);
  }
  return true;
}

bool is_any_thread_runnable(pid_t guard) {
  return std::ranges::any_of(descendants_of(guard), [](const descendant& process) {
    return std::ranges::any_of(awake_threads_of(process.pid), &awake_thread::is_runnable);
  });
}

}  // namespace

bool freezer::is_frozen() const {
  if (!cgroup_.empty() && read_file(cgroup_ + "/cgroup.freeze", 1) == "1") return true;
  return std::ranges::all_of(descendants_of(guard_), &descendant::is_stopped_or_frozen);
}

void freezer::request() {
  by_cgroup_ = !cgroup_.empty() && write_control(cgroup_ + "/cgroup.freeze", "1");
  if (!by_cgroup_) (void)stop_all();
}

bool freezer::await_request(std::uint64_t until_ms) {
  // Scan twice, because the kernel's process lists can skip an entry while other processes exit.
  return by_cgroup_ || wait_for(until_ms, [this] { return stop_all() && stop_all(); });
}

void freezer::take_over() {
  by_cgroup_ = !cgroup_.empty();
  for (const auto& p : descendants_of(guard_))
    if (p.is_stopped_or_frozen) stopped_[p.pid] = p.start_time;
}

bool freezer::freeze() {
  by_cgroup_ = freeze_cgroup();
  return await_request(monotonic_ms() + freeze_within_ms);
}

void freezer::thaw() {
  if (by_cgroup_) write_control(cgroup_ + "/cgroup.freeze", "0");
  by_cgroup_ = false;
  for (const auto& [pid, since] : stopped_)
    if (process_start_time(pid) == since) ::kill(pid, SIGCONT);
  stopped_.clear();
  signalled_.clear();
}

bool freezer::freeze_cgroup() const {
  if (cgroup_.empty() || !write_control(cgroup_ + "/cgroup.freeze", "1")) return false;
  const bool frozen = wait_for(monotonic_ms() + freeze_within_ms, [this] {
    const auto events = read_file(cgroup_ + "/cgroup.events", 256);
    // The kernel never reports a group as frozen that contains a thread of KVM or vhost. But a
    // thread that has slept since the request cannot return to user space before the thaw.
    return events && (events->contains("frozen 1") || !is_any_thread_runnable(guard_));
  });
  if (!frozen) write_control(cgroup_ + "/cgroup.freeze", "0");
  return frozen;
}

/// Scans all descendants once and stops those that run. Returns true if none was running, which
/// means that none can have forked during the scan.
bool freezer::stop_all() {
  bool all = true;
  for (const auto& p : descendants_of(guard_)) {
    if (p.is_stopped_or_frozen) continue;
    // Signal each thread separately. A signal to the process may go to a thread that is blocked on
    // I/O.
    for (const auto& thread : awake_threads_of(p.pid)) {
      all = all && thread.is_in_kernel && signalled_.contains(thread.id);
      if (::tgkill(p.pid, thread.id, SIGSTOP) != 0) continue;
      signalled_.insert(thread.id);
      stopped_[p.pid] = p.start_time;
    }
  }
  return all;
}

}  // namespace blixard::vm
