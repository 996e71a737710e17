// Whether a VM that is there is the one that somebody asks for (INTERNAL to `vm create`).
#pragma once

#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"

namespace blixard::cli {

/// The flags of `vm create` by which the VM is another one than `asked`. What was not asked for may
/// be as it likes: its owner has changed it since, or the cluster chose it. Pure.
[[nodiscard]] std::vector<std::string_view> flags_that_differ(const pb::VmSpec& asked,
                                                              pb::Vm there);

}  // namespace blixard::cli
