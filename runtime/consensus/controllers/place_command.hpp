// Turns the plan for a pending VM into the command that the leader proposes.
//
// The command names a node if the plan found one. Otherwise it records that no node fits, unless
// the VM already shows that result. The state machine recomputes the reasons when it applies the
// entry, with the same code that made the plan.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/consensus/member/envelopes.hpp"
#include "runtime/state/placement/placement.hpp"

namespace blixard::consensus {

/// Returns the planning options for a decision that goes into the log. Such a decision needs no
/// reasons for rejected nodes. Without them, it can be updated when the inventory changes
/// (state::ranking).
[[nodiscard]] state::plan_options logged_plan_options(std::span<const std::uint64_t> avoid = {},
                                                      std::span<const std::uint64_t> locations = {},
                                                      node_id resident = {});
/// Returns the part of a decision that goes into the log, with the best few candidates in order.
/// The state machine checks it with the same code, and picks another candidate if the cluster has
/// changed since.
[[nodiscard]] pb::Decision decision_for_log(const pb::Decision& decision);

/// Returns the command for `decision`, which must have been planned from `in`. The command has no
/// timestamp yet.
[[nodiscard]] std::optional<pb::Command> place_command(const state::inventory& in,
                                                       const place_vm& wanted,
                                                       const pb::Decision& decision);

/// Plans several VMs in order. Each VM gets the capacity that the earlier ones have left.
[[nodiscard]] std::vector<pb::Command> place_commands(const state::inventory& in,
                                                      std::span<const place_vm> wanted);

}  // namespace blixard::consensus
