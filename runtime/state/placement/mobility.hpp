// Decides which VMs can be migrated live, and chooses a CPU model and machine type that allow it.
//
// QEMU does not check CPU compatibility: a guest that migrates to a less capable CPU crashes when
// it next uses a missing feature. Nodes therefore register what their QEMU supports
// (pb::QemuOffer), and a VM starts with the best CPU model and the newest machine type that all
// compatible nodes support. Nodes are compatible if they have the same accelerator and CPU vendor.
// On Intel, TSX is taken out of the model, because hosts turn it off by default.
// Live migration between other nodes is never attempted.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/history.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::state {

/// Returns the reason why the VM can only be migrated cold from `from` to `to`, or an empty reason
/// if live migration is possible. Does not check the capacity of `to` or its replicas.
[[nodiscard]] describe::reason cold_migration_reason(const pb::Vm& vm, const pb::Node& from,
                                                     const pb::Node& to, std::uint32_t level);
/// Returns true if the VM can be migrated live from its current node to `to`. The VM must have a
/// node.
[[nodiscard]] bool can_migrate_live(const inventory& in, const pb::Vm& vm, node_id to);
/// Returns false if the VM can only be migrated cold, regardless of the target.
[[nodiscard]] bool can_ever_migrate_live(const pb::Vm& vm, const pb::Node& from,
                                         std::uint32_t level);

/// Returns true if the node supports pb::VmSpec.cpu. Only a named model can be unsupported.
[[nodiscard]] bool has_cpu(const pb::Node& node, const std::string& wanted, std::uint32_t level);
/// Builds the LACKS_CPU reason for a node that does not support the model.
[[nodiscard]] describe::reason lacks_cpu(const pb::Node& node, const std::string& wanted,
                                         std::uint32_t level);
/// Returns true if the node supports the machine's CPU model, less the features that are taken out.
[[nodiscard]] bool has_model_of(const pb::Node& node, const pb::Machine& machine,
                                std::uint32_t level);

/// Returns the first of the machine's CPU flags that the node lacks, or an empty string.
[[nodiscard]] std::string missing_cpu_flag(const pb::Machine& machine, const pb::Node& node,
                                           std::uint32_t level);

/// Sets pb::Vm.machine before the VM starts on its node. Keeps the CPU model and machine type if
/// that node supports them; otherwise chooses the best that all eligible nodes support, in
/// O(nodes).
void fit_machine(const inventory& in, pb::Vm& vm, const moment& now);

inline constexpr std::string_view kvm_accelerator = "kvm";
[[nodiscard]] inline bool has_kvm(const pb::Node& node) noexcept {
  return node.accelerator() == kvm_accelerator;
}
/// Records the CPU model and machine type with which the node has started the VM.
void record_started_machine(pb::Vm& vm, const pb::VmReport::One& report, std::uint32_t level);

/// Returns true if the node has the firmware that the VM needs.
[[nodiscard]] bool has_firmware(const pb::Node& node, const pb::VmSpec& spec) noexcept;

}  // namespace blixard::state
