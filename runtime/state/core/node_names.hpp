// What sentences call the nodes of a cluster: by the names that they were given.
#pragma once

#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::state {

/// As they are now, for as long as it lives.
[[nodiscard]] describe::namer names_of(const inventory& in);

}  // namespace blixard::state
