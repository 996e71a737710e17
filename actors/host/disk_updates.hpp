// Finds the disks that are stored on this node but not used by a VM on it: replicas of VMs that run
// elsewhere or are in the trash, and detached disks. Any other disk file that no local VM uses has
// been set aside (runtime/vm/host/disks.hpp).
#pragma once

#include "runtime/consensus/member/envelopes.hpp"

namespace blixard::state {
class machine;
}

namespace blixard::actors {

/// Returns an update that lists all such disks. O(VMs).
[[nodiscard]] consensus::vm_update local_replicas(const state::machine& m, node_id self);

}  // namespace blixard::actors
