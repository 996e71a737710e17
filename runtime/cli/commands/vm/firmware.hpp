// Formats the firmware of VMs, images and nodes (internal to the CLI).
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {

/// Returns text such as "uefi, variables on node 1, 2". Empty for a process, and for a VM that uses
/// BIOS only by default.
[[nodiscard]] std::string firmware_text(const pb::Vm& vm, const node_names& names);
/// Returns "bios", "uefi" or "secure". Empty for a process.
[[nodiscard]] std::string firmware_id(const pb::Vm& vm);

/// Returns a line that states which firmware can boot the image. Empty if the image has not been
/// inspected.
[[nodiscard]] std::string firmware_text(const pb::Image& image);
/// Returns "bios", "uefi", "both" or "none". Empty if the image has not been inspected.
[[nodiscard]] std::string firmware_id(const pb::Image& image);

/// Lists the firmware and TPM support that the node offers. Empty if the node has no QEMU.
[[nodiscard]] std::string firmware_text(const pb::Node& node);
[[nodiscard]] std::vector<std::string> firmware_ids(const pb::QemuOffer& qemu);

}  // namespace blixard::cli
