// Cluster-wide settings, which an administrator changes with `cluster set`.
#pragma once

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/machine.hpp"

namespace blixard::state {

/// Returns the stored settings; unset fields mean the default. The reference is valid until the
/// next `cluster set`.
[[nodiscard]] const pb::ClusterSettings& settings_of(const machine::tables& t);
/// Returns the settings with their defaults filled in.
[[nodiscard]] pb::ClusterSettings settings_in_effect(const machine::tables& t);

}  // namespace blixard::state
