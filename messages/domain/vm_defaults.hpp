// Defaults and limits of VM settings that both the cluster and its clients need.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

#include "messages/schema/guest.pb.h"

namespace blixard {

inline constexpr std::uint32_t default_priority = 500;
/// Default stop timeout for Windows, which may not boot again if it is killed during an update.
inline constexpr std::uint32_t windows_stop_seconds = 600;
inline constexpr std::string_view default_network = "default";
inline constexpr const char* default_subnet = "10.77.0.0/16";

namespace health_limits {
inline constexpr std::uint32_t interval_seconds = 3600;
inline constexpr std::uint32_t timeout_seconds = 300;
inline constexpr std::uint32_t threshold = 100;
inline constexpr std::uint32_t boot_seconds = 86'400;
inline constexpr std::size_t text_bytes = 2048;  // length of a path or command
}  // namespace health_limits

namespace health_defaults {
inline constexpr std::uint32_t interval_seconds = 10;
inline constexpr std::uint32_t timeout_seconds = 5;
inline constexpr std::uint32_t threshold = 3;
inline constexpr std::uint32_t boot_seconds = 300;
}  // namespace health_defaults

inline void fill_health_defaults(pb::HealthCheck& check) {
  if (check.interval_seconds() == 0) check.set_interval_seconds(health_defaults::interval_seconds);
  if (check.timeout_seconds() == 0) check.set_timeout_seconds(health_defaults::timeout_seconds);
  if (check.threshold() == 0) check.set_threshold(health_defaults::threshold);
  if (check.boot_seconds() == 0) check.set_boot_seconds(health_defaults::boot_seconds);
  if (check.kind() == pb::HealthCheck::HTTP && check.path().empty()) check.set_path("/");
}

}  // namespace blixard
