// `cluster plan`, and the related line of `cluster status` that shows whether one node can fail
// (INTERNAL to the `cluster` resource).
#pragma once

#include <string>

#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

[[nodiscard]] command_spec cluster_plan_command();
[[nodiscard]] view forecast_view();

/// Returns the "failover" line: "one node can fail", or what a failure would break. Returns an
/// empty string for a single node, or if there is no forecast.
[[nodiscard]] std::string failover_status_text(const pb::ClusterStatus& status,
                                               const node_names& names);
/// Returns the JSON key "one_host", which is null if there is no forecast yet.
[[nodiscard]] json failover_status_json(const pb::ClusterStatus& status);

}  // namespace blixard::cli
