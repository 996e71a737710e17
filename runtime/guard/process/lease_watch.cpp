#include "runtime/guard/process/lease_watch.hpp"

#include <sys/timerfd.h>
#include <unistd.h>

#include <algorithm>

#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

lease_watch::lease_watch(std::optional<std::string> path) : path_(std::move(path)) {}

std::uint64_t lease_watch::lease_deadline_ns() {
  // Reopen the page after an expiry: a node that rejoins creates a new file.
  if (!page_ || has_expired_)
    if (auto page = lease_page::open_readonly(*path_))
      page_ = std::make_shared<const lease_page>(std::move(*page));
  return page_ ? page_->current().deadline_ns : 0;
}

bool lease_watch::is_valid() { return !path_ || boottime_ns() < lease_deadline_ns(); }

lease_watch::step lease_watch::check() {
  if (!path_) return step::runs;
  const auto now = boottime_ns();
  const auto end = lease_deadline_ns();
  has_expired_ = now >= end;
  if (now + halt_before_ns < end) {
    timer_.wake_at(end - halt_before_ns);
    return step::runs;
  }
  if (now < end) {
    timer_.wake_at(end);
    return step::halts;
  }
  if (is_abandoned()) return step::over;
  timer_.wake_at(now + poll_interval_ns);
  return step::freezes;
}

/// Returns true if the node has left the cluster, or the VM's files have been deleted.
bool lease_watch::is_abandoned() const {
  return (page_ && page_->is_abandoned()) || ::access(name_of::spec, F_OK) != 0;
}

lease_timer::lease_timer() : fd_(::timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC | TFD_NONBLOCK)) {}

void lease_timer::wake_at(std::uint64_t boottime_ns) const {
  constexpr std::uint64_t ns_per_s = 1'000'000'000;
  itimerspec when{};
  when.it_value.tv_sec = static_cast<time_t>(boottime_ns / ns_per_s);
  when.it_value.tv_nsec = static_cast<long>(std::max<std::uint64_t>(boottime_ns % ns_per_s, 1));
  ::timerfd_settime(fd_.get(), TFD_TIMER_ABSTIME, &when, nullptr);
}

}  // namespace blixard::vm
