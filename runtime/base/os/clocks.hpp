// Monotonic clocks. The wall clock is in unix_time.hpp. Pure code does not read a clock; it takes
// the time as an argument.
#pragma once

#include <chrono>
#include <cstdint>
#include <ctime>

namespace blixard {

[[nodiscard]] constexpr std::uint64_t to_ns(std::chrono::nanoseconds duration) noexcept {
  return static_cast<std::uint64_t>(duration.count());
}

[[nodiscard]] inline std::uint64_t time_of(clockid_t clock) noexcept {
  timespec t{};
  ::clock_gettime(clock, &t);
  return static_cast<std::uint64_t>(t.tv_sec) * 1'000'000'000U +
         static_cast<std::uint64_t>(t.tv_nsec);
}

/// Returns the time since an arbitrary start. Does not advance while the host is suspended.
[[nodiscard]] inline std::uint64_t monotonic_ns() noexcept { return time_of(CLOCK_MONOTONIC); }
[[nodiscard]] inline std::uint64_t monotonic_ms() noexcept { return monotonic_ns() / 1'000'000; }

/// Returns the time since the host booted, including time spent suspended. Leases use this clock.
[[nodiscard]] inline std::uint64_t boottime_ns() noexcept { return time_of(CLOCK_BOOTTIME); }

}  // namespace blixard
