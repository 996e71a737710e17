// Special values in pb::Machine and pb::VmSpec.cpu that are neither a named CPU model nor a
// versioned machine type.
#pragma once

#include <string_view>

namespace blixard {

/// The pb::VmSpec.cpu of a VM that gets all features of the host's CPU.
inline constexpr std::string_view host_cpu = "host";
/// The user-facing name for an empty pb::VmSpec.cpu.
inline constexpr std::string_view auto_cpu = "auto";
/// The pb::Machine.type of a microvm. This type is not versioned, so it depends on the QEMU
/// version.
inline constexpr std::string_view microvm_type = "microvm";

}  // namespace blixard
