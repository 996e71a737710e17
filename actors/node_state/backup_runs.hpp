// Between node-state and the node's backups (runtime/backups/targets/service.hpp), which have
// threads of their own and cannot read the state.
#pragma once

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/hash.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::actors {

/// Tells the service of this node's run, and of the targets if `told` is not their stamp.
void follow_runs(const state::machine& machine, const shared_info& info, state::hash128& told);

/// The answer to a StoreErrand, without its header. It waits for nothing. What the errand deletes
/// becomes a note for the audit, also if its client has gone by then.
[[nodiscard]] pb::Answer answer_errand(const state::machine& machine, const shared_info& info,
                                       const links& to, const pb::Query& q);

/// Before work for a client, who may have given a target its secrets since the last tick.
void tell_targets(const state::machine& machine, const shared_info& info);

}  // namespace blixard::actors
