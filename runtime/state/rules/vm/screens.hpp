// Rules for virtual screens (messages/domain/vm_screen.hpp). A new VM that boots from a disk or a
// CD gets a screen unless its spec disables it. No other VM gets one by default, so that an
// existing guest never finds new hardware.
#pragma once

#include <cstdint>

#include "messages/schema/cluster.pb.h"

namespace blixard::state {

/// Decides whether a new VM gets a screen. Call it once the boot source is decided. Returns false
/// and sets the error in `answer` if the spec asks for a screen that the VM cannot have.
[[nodiscard]] bool decide_screen(pb::VmSpec& spec, pb::Answer& answer);
/// Returns false and sets the error in `answer` if the VM cannot have a screen. Used by `vm set`
/// too.
[[nodiscard]] bool can_have_screen(const pb::VmSpec& spec, pb::Answer& answer);

}  // namespace blixard::state
