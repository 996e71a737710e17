// The program's version and build profile.
#pragma once

#include <string_view>

namespace blixard {

/// Reported to peers in the handshake, in the ready line and in blixard_build_info.
inline constexpr const char* version = BLIXARD_VERSION;
/// The build profile, such as release or dev (scripts/build).
inline constexpr const char* build_profile = BLIXARD_PROFILE;

}  // namespace blixard
