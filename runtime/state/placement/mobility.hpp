// Which VMs can move with their memory, and the processor and machine that make it possible.
//
// QEMU compares nothing: a guest that arrives on a lesser processor crashes at its next use of what
// is missing. So nodes register what their QEMU offers (pb::QemuOffer), and a VM is started with
// the best model and the newest machine type that all nodes of a kind have. Nodes are of one kind
// if they have the same accelerator and vendor: memory never moves between the others.
#pragma once

#include <cstdint>
#include <string>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/history.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::state {

/// Why the VM, which is on `from`, could go to `to` only by ending and starting there; no reason:
/// it can move live. Whether `to` has room, and a copy of its disks, is not looked at.
[[nodiscard]] describe::reason why_not_live(const pb::Vm& vm, const pb::Node& from,
                                            const pb::Node& to, std::uint32_t level);
/// The same of a VM that has a node, without the reason.
[[nodiscard]] bool can_move_live(const inventory& in, const pb::Vm& vm, node_id to);
/// False: whatever the other node has, it moves cold.
[[nodiscard]] bool can_ever_move_live(const pb::Vm& vm, const pb::Node& from, std::uint32_t level);

/// Whether the node has what pb::VmSpec.cpu asks for. Only a named model can be missing.
[[nodiscard]] bool has_cpu(const pb::Node& node, const std::string& wanted);
/// The reason against one that has not.
[[nodiscard]] describe::reason lacks_cpu(const pb::Node& node, const std::string& wanted);

/// The VM is to start on its node: it keeps its pb::Vm.machine as far as that node has it, and gets
/// the rest as all nodes have it on which it may run. O(nodes) where something is chosen.
void fit_machine(const inventory& in, pb::Vm& vm, const moment& now);
/// Keeps what a node says of the machine of its run.
void note_started_as(pb::Vm& vm, const pb::VmReport::One& said);

/// Whether the node can give a VM its firmware.
[[nodiscard]] bool has_firmware(const pb::Node& node, const pb::VmSpec& spec) noexcept;

}  // namespace blixard::state
