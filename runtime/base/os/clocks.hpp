// Clocks that never go back; the one on the wall is in unix_time.hpp. Pure parts take the time as
// an argument.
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

/// Since some moment in the past; stands still while the machine sleeps.
[[nodiscard]] inline std::uint64_t monotonic_ns() noexcept { return time_of(CLOCK_MONOTONIC); }
[[nodiscard]] inline std::uint64_t monotonic_ms() noexcept { return monotonic_ns() / 1'000'000; }

/// Since the machine was started, also while it sleeps: what leases are counted by.
[[nodiscard]] inline std::uint64_t boottime_ns() noexcept { return time_of(CLOCK_BOOTTIME); }

}  // namespace blixard
