// `cluster plan`, and what `cluster status` says of the same: may one host fail (INTERNAL to the
// cluster's noun).
#pragma once

#include <string>

#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

[[nodiscard]] command_spec cluster_plan_command();
[[nodiscard]] view forecast_view();

/// Behind "one host": "may fail", or what speaks against it. Empty: there is nothing to say.
[[nodiscard]] std::string reserve_text(const pb::ClusterStatus& status, const node_names& names);
/// Null: it is not known.
[[nodiscard]] json reserve_json(const pb::ClusterStatus& status);

}  // namespace blixard::cli
