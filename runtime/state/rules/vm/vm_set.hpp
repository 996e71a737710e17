// What `vm set` changes of a VM that runs, and when. Internal to the state machine.
#pragma once

#include "runtime/state/placement/placement.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// What a VM gets with its start; its node may be able to change it before (pb::VmReport.runs_as).
[[nodiscard]] pb::VmSpec started_with(const pb::VmSpec& spec);

/// Its node says what it runs with, and what that run began with. `is_down`: with nothing.
void note_runs_as(pb::Vm& vm, const pb::VmReport::One& said, bool is_down);

/// The VM has ended on a node that has no room for its spec, or none for it at all, as `why` says:
/// it is placed when it starts, as it was where no other node can take it either.
void leave_oversized_node(const at_work& w, pb::Vm& vm, describe::reason why = {});

/// The VM goes to that node: with its spec, or where that has no room for it as it was.
void assign_as_it_fits(const at_work& w, pb::Vm& vm, node_id node, const plan_options& options);

}  // namespace blixard::state
