// Which disks are on this node though no VM here has them: copies of those of VMs elsewhere, and
// disks that no VM has. What is neither was set aside (runtime/vm/host/disks.hpp).
#pragma once

#include "runtime/consensus/member/envelopes.hpp"

namespace blixard::state {
class machine;
}

namespace blixard::actors {

/// All of them. O(VMs).
[[nodiscard]] consensus::vm_update copies_here(const state::machine& m, node_id self);

/// A disk that no VM has.
[[nodiscard]] bool is_here(const pb::NamedDisk& disk, node_id self);

}  // namespace blixard::actors
