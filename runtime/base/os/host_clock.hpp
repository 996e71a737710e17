// Reads this host's wall clock, and whether NTP keeps it.
#pragma once

#include <sys/timex.h>

#include <chrono>
#include <cstdint>

#include "messages/host_report.hpp"
#include "runtime/base/os/unix_time.hpp"

namespace blixard {

[[nodiscard]] inline clock_report read_host_clock() noexcept {
  timex status{};
  const int state = ::adjtimex(&status);  // without modes, it only reads
  return {host_time_ms(), state != -1 && state != TIME_ERROR};
}

/// Converts a time by the host's clock; 0 stays. The correction is in whole minutes, so a right
/// clock keeps its precision, and a repeated conversion has the same result.
[[nodiscard]] inline std::int64_t in_cluster_time(std::int64_t host_ms) noexcept {
  const std::chrono::milliseconds behind{unix_time_ms() - host_time_ms()};
  return host_ms == 0 ? 0
                      : host_ms + std::chrono::round<std::chrono::minutes>(behind).count() * 60'000;
}

[[nodiscard]] inline std::int64_t boottime_ms() noexcept {
  return static_cast<std::int64_t>(boottime_ns() / 1'000'000);
}

}  // namespace blixard
