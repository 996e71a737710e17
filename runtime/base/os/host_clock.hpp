// Reads this host's wall clock, and whether NTP keeps it.
#pragma once

#include <sys/timex.h>

#include "messages/host_report.hpp"
#include "runtime/base/os/unix_time.hpp"

namespace blixard {

[[nodiscard]] inline clock_report read_host_clock() noexcept {
  timex status{};
  const int state = ::adjtimex(&status);  // without modes, it only reads
  return {host_time_ms(), state != -1 && state != TIME_ERROR};
}

[[nodiscard]] inline std::int64_t boottime_ms() noexcept {
  return static_cast<std::int64_t>(boottime_ns() / 1'000'000);
}

}  // namespace blixard
