// Feature levels: how different versions of Blixard apply the same log.
//
// During a rolling update, members that run an older version apply the same entries as newer ones.
// The behaviour of `apply` therefore depends on a number in the replicated state, the feature
// level, and never on the version of the program. A log entry raises the level once all members
// support it, including members that are offline. From then on, nodes that support only lower
// levels are rejected in the handshake. See README.md, "Versions side by side", before you change a
// rule. messages/domain/levels.hpp lists what each level changes.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::state {

/// Returns the members that do not support `level`, in order of id. Witnesses do not register, so a
/// witness is included unless it is in `vouched`: the witnesses whose handshake reported support.
[[nodiscard]] std::vector<node_id> members_below_level(const inventory& in, std::uint32_t level,
                                                       std::span<const std::uint64_t> vouched = {});

/// Returns the error message for a program that is too old for data of that level.
[[nodiscard]] std::string too_new(std::uint32_t level);

}  // namespace blixard::state
