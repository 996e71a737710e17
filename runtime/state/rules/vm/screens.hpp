// The rules of screens (messages/domain/vm_screen.hpp): a new VM that boots from a disk or a CD
// gets one unless it says no. No other VM gets one unasked, so that no guest finds new hardware.
#pragma once

#include <cstdint>

#include "messages/schema/cluster.pb.h"

namespace blixard::state {

inline constexpr std::uint32_t screens_level = 2;

/// For a new VM, when it is known how it boots. False: it cannot have the screen that it asks for,
/// as the answer says.
[[nodiscard]] bool decide_screen(pb::VmSpec& spec, pb::Answer& answer);
/// The same where `vm set` asks for one.
[[nodiscard]] bool can_have_screen(const pb::VmSpec& spec, pb::Answer& answer);

}  // namespace blixard::state
