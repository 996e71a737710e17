// The wall clock. In a node, it follows the cluster's time (runtime/state/rules/cluster/clock.hpp),
// so that all nodes stamp and compare the same time, whatever their hosts' clocks say.
#pragma once

#include <atomic>
#include <cstdint>

#include "runtime/base/os/clocks.hpp"

namespace blixard {

/// Returns the milliseconds since the Unix epoch by this host's clock. Use it only for times that
/// never leave the host, such as those of files.
[[nodiscard]] inline std::int64_t host_time_ms() noexcept {
  return static_cast<std::int64_t>(time_of(CLOCK_REALTIME) / 1'000'000);
}

/// The cluster's time at which this host booted. It is 0 in a process that does not know it.
inline std::atomic<std::int64_t> cluster_time_at_boot_ms{0};

/// Returns the milliseconds since the Unix epoch.
[[nodiscard]] inline std::int64_t unix_time_ms() noexcept {
  const auto at_boot_ms = cluster_time_at_boot_ms.load(std::memory_order_relaxed);
  return at_boot_ms == 0 ? host_time_ms()
                         : at_boot_ms + static_cast<std::int64_t>(boottime_ns() / 1'000'000);
}

}  // namespace blixard
