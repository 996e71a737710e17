// Converts the state when its feature level rises, whether by a log entry or in a recovery.
#pragma once

#include <cstdint>

#include "messages/ids.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

/// Sets the level, which must be higher than the present one, and carries out the steps of all
/// levels in between. `cluster` is the cluster that has written the state.
void enter_level(const command_context& w, std::uint32_t level, cluster_id cluster);

}  // namespace blixard::state
