// What `vm set` has given a VM and its next start brings (INTERNAL to how a VM is shown).
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

/// "4 vcpus instead of 2, address 10.77.0.50 instead of 10.77.0.5"; empty: nothing waits.
[[nodiscard]] std::string next_start_text(const pb::Vm& vm);
/// What is not among `runs_as`; null where nothing of that waits.
[[nodiscard]] json next_start_json(const pb::Vm& vm);

}  // namespace blixard::cli
