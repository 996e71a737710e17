// Prints a plan, and the cluster's objects as a stack file. Pure.
#pragma once

#include <string>

#include "runtime/cli/commands/stacks/cluster_objects.hpp"

namespace blixard::cli {

[[nodiscard]] std::string stack_plan_text(const pb::Plan& plan);
[[nodiscard]] json plan_json(const pb::Plan& plan);

/// An empty filter selects everything.
struct export_filter {
  std::string tenant;
  std::string stack;    // as in pb::ObjectMeta
  std::string vm = {};  // only this VM of `tenant`
};
[[nodiscard]] std::string export_text(const cluster_objects& cluster, const export_filter& filter);

}  // namespace blixard::cli
