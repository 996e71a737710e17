// `cluster network`: what the nodes have measured on the paths between them (INTERNAL to the
// `cluster` resource). Each node is asked for its own paths, so it needs no leader.
#pragma once

#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

[[nodiscard]] command_spec cluster_network_command();
[[nodiscard]] view paths_view();

}  // namespace blixard::cli
