// The wall clock: what people read, and what commands carry, since applying them has no clock.
#pragma once

#include <chrono>
#include <cstdint>

namespace blixard {

/// Milliseconds since 1970.
[[nodiscard]] inline std::int64_t unix_time_ms() {
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  return std::chrono::duration_cast<std::chrono::milliseconds>(now).count();
}

}  // namespace blixard
