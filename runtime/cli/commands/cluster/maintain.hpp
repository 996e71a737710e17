// `cluster maintain`, and the maintenance in `cluster status` (INTERNAL to the resources).
#pragma once

#include <string>

#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

[[nodiscard]] command_spec cluster_maintain_command();
[[nodiscard]] view maintenance_view();

/// Returns one line, such as "node 2 (2 of 3): the maintenance hook runs on node 2".
[[nodiscard]] std::string maintenance_text(const pb::Maintenance& m, const node_names& names);
[[nodiscard]] json maintenance_json(const pb::Maintenance& m);

}  // namespace blixard::cli
