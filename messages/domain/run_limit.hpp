// The time limit for one run of a policy (`--time-limit`). A node executes one run at a time, so a
// run that never ended would block the backups of all its VMs.
#pragma once

#include <cstdint>
#include <string>

#include "messages/schema/policies.pb.h"

namespace blixard::run_limit {

inline constexpr std::uint32_t hour_seconds = 3600;
inline constexpr std::uint32_t usual_seconds = 12 * hour_seconds;
inline constexpr std::uint32_t most_seconds = 30 * 24 * hour_seconds;

[[nodiscard]] inline std::uint32_t seconds_of(const pb::Policy& policy) noexcept {
  return policy.limit_seconds() == 0 ? usual_seconds : policy.limit_seconds();
}

/// Formats a duration in the flag's syntax: "12h", "90m", "5s".
[[nodiscard]] inline std::string text_of(std::uint64_t seconds) {
  if (seconds % hour_seconds == 0) return std::to_string(seconds / hour_seconds) + "h";
  return seconds % 60 == 0 ? std::to_string(seconds / 60) + "m" : std::to_string(seconds) + "s";
}

}  // namespace blixard::run_limit
