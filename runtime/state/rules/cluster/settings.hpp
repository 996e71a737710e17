// What an administrator has set for the whole cluster.
#pragma once

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/machine.hpp"

namespace blixard::state {

/// What is not given in it has its usual value. Good until the next `cluster set`.
[[nodiscard]] const pb::ClusterSettings& settings_of(const machine::tables& t);

}  // namespace blixard::state
