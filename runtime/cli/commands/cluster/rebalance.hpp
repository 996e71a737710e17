// `cluster rebalance` (INTERNAL to the resources).
#pragma once

#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

[[nodiscard]] command_spec cluster_rebalance_command();
[[nodiscard]] view rebalance_view();

}  // namespace blixard::cli
