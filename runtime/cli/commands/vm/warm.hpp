// How snapshots with a memory, and VMs that begin from one, look (INTERNAL to the nouns).
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

/// Lines about the memory of one snapshot; empty: it has none.
[[nodiscard]] std::string memory_text(const pb::Image& image, const node_names& names);
/// What somebody should know who has just taken it.
[[nodiscard]] std::string template_advice(const pb::Image& image);
/// Null: it has none.
[[nodiscard]] json memory_json(const pb::Image& image);

/// For `vm show`; empty: its disks began as no snapshot with a memory.
[[nodiscard]] std::string warm_text(const pb::Vm& vm);
/// Behind the VM's phase, until it has started.
[[nodiscard]] std::string warm_to_come(const pb::Vm& vm);
[[nodiscard]] json warm_json(const pb::Vm& vm);

}  // namespace blixard::cli
