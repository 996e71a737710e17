// Validates a VM's start order (pb::VmSpec.after). Each node enforces the order itself
// (runtime/consensus/member/start_order.hpp).
//
// A name is checked only when it is added. The name of a VM that is deleted later stays in the
// lists of other VMs, and delays none of them until a VM with that name exists again.
#pragma once

#include <cstddef>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/fleet.hpp"

namespace blixard::state {

/// Limits on the VMs that one VM starts after: those it names directly, and those including all
/// indirect dependencies.
inline constexpr int after_max_names = 16;
inline constexpr std::size_t after_max_vms = 1000;

/// Returns false and sets the error in `answer` if `next` has a dependency cycle, has too many
/// dependencies, or names an unknown VM. VMs that `before` already names do not have to exist.
[[nodiscard]] bool check_start_order(const fleet& all, const pb::VmSpec& before,
                                     const pb::VmSpec& next, pb::Answer& answer);

/// Removes the names that would make the VM wait for itself. Used for VMs from a backup or the
/// trash, which can be restored in any order and under any name.
void drop_start_order_cycles(const fleet& all, pb::VmSpec& spec);

}  // namespace blixard::state
