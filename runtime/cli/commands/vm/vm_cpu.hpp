// Formats the CPU model and machine type of a VM, and the models and types that a node offers
// (internal to the CLI).
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/resource.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {

/// Returns text such as "Haswell-v4, machine pc-q35-7.2", with a note if the model prevents live
/// migration. Empty for a process.
[[nodiscard]] std::string cpu_text(const pb::Vm& vm);
/// Returns null for a process.
[[nodiscard]] json cpu_json(const pb::Vm& vm);
/// Returns text such as "CPU Haswell-v4 instead of host". Empty if the model does not change at the
/// next start.
[[nodiscard]] std::string next_cpu_text(const pb::Vm& vm);
/// Returns the CPU models that a new VM can get on the node, best first.
[[nodiscard]] const google::protobuf::RepeatedPtrField<std::string>& cpu_models_of(
    const pb::QemuOffer& qemu);
/// Returns null if the node has no QEMU or does not report QEMU's capabilities.
[[nodiscard]] json qemu_json(const pb::Node& node);

}  // namespace blixard::cli
