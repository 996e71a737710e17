// Formats snapshots that include the guest's memory, and the warm starts of VMs created from them
// (internal to the CLI).
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

/// Describes a snapshot's saved memory in two lines. Empty if the snapshot has no memory.
[[nodiscard]] std::string memory_text(const pb::Image& image, const node_names& names);
/// Returns the warning to print after a snapshot with memory is created. Empty for other snapshots.
[[nodiscard]] std::string memory_snapshot_warning(const pb::Image& image);
/// Returns null if the snapshot has no memory.
[[nodiscard]] json memory_json(const pb::Image& image);

/// Returns the "warm start" line of `vm show`. Empty unless the VM's disks come from a snapshot
/// with memory.
[[nodiscard]] std::string warm_text(const pb::Vm& vm);
/// Returns a suffix for the VM's phase that states whether its coming start is warm or cold. Empty
/// once the VM has started.
[[nodiscard]] std::string pending_warm_text(const pb::Vm& vm);
[[nodiscard]] json warm_json(const pb::Vm& vm);

}  // namespace blixard::cli
