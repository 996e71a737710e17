// Decides what a step of a workflow needs next (workflows.hpp). Only the leader runs this code,
// outside `apply`, so it may change between versions.
#pragma once

#include <optional>
#include <variant>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/machine.hpp"

namespace blixard::state {

/// Nothing, an entry, a request to the node of the step's job, or one to Raft. The requests can be
/// repeated.
using step_action = std::variant<std::monostate, pb::WorkflowAdvance, pb::Query, pb::AdminRequest>;

struct active_step {
  const pb::Workflow* workflow;
  const pb::TaskStep* step;
};
/// Returns the steps that are running or may begin. They are valid until the state changes.
[[nodiscard]] std::vector<active_step> active_steps(const machine::tables& t);

/// `is_started` is true if the job's node is known to have the job.
[[nodiscard]] step_action action_for(const machine::tables& t, const active_step& at,
                                     bool is_started);

/// Interprets the answer to a request. Returns nothing while the step goes on.
[[nodiscard]] std::optional<pb::WorkflowAdvance> outcome_of_request(const machine::tables& t,
                                                                    const active_step& at,
                                                                    const pb::Answer& answer);

}  // namespace blixard::state
