// `vm explain` is computed from the replicated state, which does not record which nodes are
// witnesses or have just become unreachable. The node that answers adds this from its own view.
#pragma once

#include "runtime/state/core/condition.hpp"

namespace blixard::pb {
class Decision;
class Vm;
}  // namespace blixard::pb

namespace blixard::actors {

/// Removes unreachable nodes from the candidates, labels witnesses, and replaces suggested fixes
/// that depend on a witness. The texts in `decision` must already be filled in.
void add_local_view(const state::node_observer& node_view, const state::inventory& nodes,
                    const pb::Vm& vm, pb::Decision& decision);

}  // namespace blixard::actors
