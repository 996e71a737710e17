// The firmware of VMs, images and nodes, as commands name and show it (INTERNAL).
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {

/// Of a word that `--firmware` takes.
[[nodiscard]] pb::Firmware firmware_named(std::string_view word);

/// "uefi, variables on node 1, 2". Empty: a process, or a BIOS that nobody has asked for.
[[nodiscard]] std::string firmware_text(const pb::Vm& vm, const node_names& names);
/// Empty: a process.
[[nodiscard]] std::string firmware_word(const pb::Vm& vm);

/// A line that says what a VM of it starts with. Empty: nobody has looked.
[[nodiscard]] std::string firmware_text(const pb::Image& image);
/// "bios", "uefi", "both" or "none". Empty: nobody has looked.
[[nodiscard]] std::string firmware_word(const pb::Image& image);

/// Empty: the node has no QEMU.
[[nodiscard]] std::string firmware_text(const pb::Node& node);
[[nodiscard]] std::vector<std::string> firmware_words(const pb::QemuOffer& qemu);

}  // namespace blixard::cli
