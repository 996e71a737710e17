// Special values in pb::Machine and pb::VmSpec.cpu that are neither a named CPU model nor a
// versioned machine type.
#pragma once

#include <array>
#include <string_view>

namespace blixard {

/// The pb::VmSpec.cpu of a VM that gets all features of the host's CPU.
inline constexpr std::string_view host_cpu = "host";
/// The user-facing name for an empty pb::VmSpec.cpu.
inline constexpr std::string_view auto_cpu = "auto";
/// The pb::Machine.type of a microvm. This type is not versioned, so it depends on the QEMU
/// version.
inline constexpr std::string_view microvm_type = "microvm";

/// Linux turns TSX off by default, and KVM then withholds all of these. Intel's models since 2019
/// need some of them.
inline constexpr auto tsx_features =
    std::to_array<std::string_view>({"hle", "rtm", "taa-no", "tsx-ctrl", "tsx-ldtrk"});
/// The values of pb::Machine.cpu_flags that are instructions rather than mitigations. A model that
/// the user has named does not get them.
inline constexpr auto cryptography_flags =
    std::to_array<std::string_view>({"sha-ni", "vaes", "vpclmulqdq", "gfni"});

}  // namespace blixard
