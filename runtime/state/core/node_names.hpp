// The names by which messages refer to nodes.
#pragma once

#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::state {

/// Returns a function that maps a node id to the node's name, or to its number if it has no usable
/// name. The function keeps the names as they are at this call.
[[nodiscard]] describe::namer names_of(const inventory& in);

}  // namespace blixard::state
