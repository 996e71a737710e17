// What a leader writes of a plan for a VM that waits for a node.
//
// A place, where there is one. Else why there is none, unless the VM says so already: the state
// finds the reasons itself when it applies the entry, with the code that has made the plan.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/consensus/member/envelopes.hpp"
#include "runtime/state/placement/placement.hpp"

namespace blixard::consensus {

/// Options for a decision that goes into the log. It needs no reasons against nodes; without them
/// it can be brought up to date when the inventory changes (state::ranking).
[[nodiscard]] state::plan_options as_kept(std::span<const std::uint64_t> avoid = {},
                                          std::span<const std::uint64_t> locations = {},
                                          node_id resident = {});
/// What of a decision goes into the log: with a few candidates, the best first. Apply checks it
/// with the same code, and takes another one where something has changed since.
[[nodiscard]] pb::Decision kept(const pb::Decision& decision);

/// `decision`: made from `in`. Without the proposer's time.
[[nodiscard]] std::optional<pb::Command> place_command(const state::inventory& in,
                                                       const place_vm& wanted,
                                                       const pb::Decision& decision);

/// Plans for several VMs, in their order: each in the room that those before it have left.
[[nodiscard]] std::vector<pb::Command> place_commands(const state::inventory& in,
                                                      std::span<const place_vm> wanted);

}  // namespace blixard::consensus
