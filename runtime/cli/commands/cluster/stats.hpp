// Figures as people and programs see them (INTERNAL to the nouns).
#pragma once

#include <string>

#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

[[nodiscard]] view vm_top_view();
[[nodiscard]] view vm_stats_view();
[[nodiscard]] view node_top_view();

/// The last day, for `vm show`; empty: nothing is known of it.
[[nodiscard]] std::string last_day_text(const pb::VmFigures& vm);

}  // namespace blixard::cli
