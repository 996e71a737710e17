// Names in pb::Machine and pb::VmSpec.cpu that are no named model and no versioned machine type.
#pragma once

#include <string_view>

namespace blixard {

/// pb::VmSpec.cpu of a VM that gets all of its host's processor.
inline constexpr std::string_view host_cpu = "host";
/// What people call an empty pb::VmSpec.cpu.
inline constexpr std::string_view auto_cpu = "auto";
/// pb::Machine.type of a microvm. It has no versions: it is whatever its QEMU makes of it.
inline constexpr std::string_view microvm_type = "microvm";

}  // namespace blixard
