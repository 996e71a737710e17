// Which VMs a VM may start after (pb::VmSpec.after). What comes of it is for each node to see to
// (runtime/consensus/member/start_order.hpp).
//
// A name is checked when it is given. A VM that is deleted later stays in the lists of others, and
// holds up nobody until there is one of its name again.
#pragma once

#include <cstddef>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/fleet.hpp"

namespace blixard::state {

/// VMs that one starts after: those that it names, and with all that these start after.
inline constexpr int after_max_names = 16;
inline constexpr std::size_t after_max_vms = 1000;

/// False: the answer says why not. What `before` has already need not be there any more.
[[nodiscard]] bool may_start_after(const fleet& all, const pb::VmSpec& before,
                                   const pb::VmSpec& next, pb::Answer& answer);

/// Of a VM out of a backup or the trash, whose VMs come back in any order and under any name:
/// leaves out what would make it wait for itself.
void leave_out_circles(const fleet& all, pb::VmSpec& spec);

}  // namespace blixard::state
