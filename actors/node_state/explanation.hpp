// `vm explain` is made of the replicated state, which knows neither who is a witness nor who has
// just stopped answering. The node that answers adds what it sees.
#pragma once

#include "runtime/state/core/condition.hpp"

namespace blixard::pb {
class Decision;
class Vm;
}  // namespace blixard::pb

namespace blixard::actors {

/// A node that does not answer is no candidate. A witness is called one, and no fix waits for it.
/// `decision` has its words already.
void explain_as_seen(const state::eyes& see, const state::inventory& nodes, const pb::Vm& vm,
                     pb::Decision& decision);

}  // namespace blixard::actors
