// The processor model and the machine type of a VM, and those that a node has (INTERNAL).
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {

/// "Haswell-v4, machine pc-q35-7.2", and whether that keeps it from moving live. Empty: a process.
[[nodiscard]] std::string cpu_text(const pb::Vm& vm);
/// Null: a process.
[[nodiscard]] json cpu_json(const pb::Vm& vm);
/// "CPU Haswell-v4 instead of host"; empty: its next start brings no other one.
[[nodiscard]] std::string next_cpu_text(const pb::Vm& vm);
/// Null: the node has no QEMU, or does not say what that has.
[[nodiscard]] json qemu_json(const pb::Node& node);

}  // namespace blixard::cli
