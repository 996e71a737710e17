// Formats the changes from `vm set` that take effect at a VM's next start (internal to the CLI).
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

/// Returns text such as "4 vcpus instead of 2, address 10.77.0.50 instead of 10.77.0.5". Empty if
/// no change is pending.
[[nodiscard]] std::string next_start_text(const pb::Vm& vm);
/// Returns the pending changes that the JSON key `runs_as` does not cover, or null if there are
/// none.
[[nodiscard]] json next_start_json(const pb::Vm& vm);

}  // namespace blixard::cli
