// The program's version and build profile. The build generates their definitions (version.cmake).
#pragma once

namespace blixard {

/// The release, followed by the time and hash of the commit: "0.9.0+20261231.212000.3f530da".
/// Reported to peers in the handshake, in the ready line and in blixard_build_info. It is also the
/// version of the Debian package. The replicated state decides by the feature level instead.
extern const char* const version;
/// The build profile, such as release or dev (scripts/build).
extern const char* const build_profile;

}  // namespace blixard
