// Defaults of VM settings that both the cluster and its clients need.
#pragma once

#include <cstdint>
#include <string_view>

namespace blixard {

inline constexpr std::uint32_t default_priority = 500;
/// Default stop timeout for Windows, which may not boot again if it is killed during an update.
inline constexpr std::uint32_t windows_stop_seconds = 600;
inline constexpr std::string_view default_network = "default";
inline constexpr const char* default_subnet = "10.77.0.0/16";

}  // namespace blixard
