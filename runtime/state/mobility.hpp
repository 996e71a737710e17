// Which VMs can move with their memory, and the processor and machine that make it possible.
//
// QEMU compares nothing: a guest that arrives on a lesser processor crashes at its next use of what
// is missing. So nodes register what their QEMU offers (pb::QemuOffer), and a VM is started with
// the best model and the newest machine type that all nodes of a kind have. Nodes are of one kind
// if they have the same accelerator and vendor: memory never moves between the others.
#pragma once

#include <cstdint>

#include "messages/cluster.pb.h"
#include "runtime/words/reasons.hpp"

namespace blixard::state {

/// Why the VM, which is on `from`, could go to `to` only by ending and starting there; no reason:
/// it can move live. Whether `to` has room, and a copy of its disks, is not looked at.
[[nodiscard]] words::reason why_not_live(const pb::Vm& vm, const pb::Node& from, const pb::Node& to,
                                         std::uint32_t level);

}  // namespace blixard::state
