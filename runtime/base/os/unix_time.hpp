// The wall clock. It provides the times shown to users, and the timestamps in replicated commands,
// which need one because the state machine may not read a clock.
#pragma once

#include <chrono>
#include <cstdint>

namespace blixard {

/// Returns the milliseconds since the Unix epoch.
[[nodiscard]] inline std::int64_t unix_time_ms() {
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  return std::chrono::duration_cast<std::chrono::milliseconds>(now).count();
}

}  // namespace blixard
