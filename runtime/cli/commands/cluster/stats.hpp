// Text and JSON output for the statistics of VMs and nodes (INTERNAL to the resources).
#pragma once

#include <string>

#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

[[nodiscard]] view vm_top_view();
[[nodiscard]] view vm_stats_view();
[[nodiscard]] view node_top_view();

/// Renders the last day's statistics for `vm show`. Returns an empty string if there are none.
[[nodiscard]] std::string last_day_text(const pb::VmFigures& vm);

}  // namespace blixard::cli
