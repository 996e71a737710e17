// Configuration changes (thesis chapter 4). A change either adds or removes one voter, or goes
// through a joint configuration, which requires a majority of both the old and the new voters.
//
//   simple   changes at most one voter            {1,2,3} + 4       -> {1,2,3,4}
//   enter    keeps the old voters as `outgoing`   {1,2,3} -> {3,4,5}: voters 345, outgoing 123
//   leave    drops `outgoing`; voters that were demoted while they still counted in the old half
//            (`learners_next`) become learners
//
// Errors are returned as human-readable text.
#pragma once

#include <span>
#include <string>
#include <tl/expected.hpp>

#include "messages/entry.hpp"
#include "runtime/consensus/raft/types.hpp"

namespace blixard::raft {

using conf_result = tl::expected<conf_state, std::string>;

/// Applies a simple change. Fails if the configuration is already joint, if more than one voter
/// would change, or if no voter would remain.
[[nodiscard]] conf_result change_simple(const conf_state& from,
                                        std::span<const conf_change::single> changes);
/// Enters a joint configuration. Fails if the configuration is already joint, or if it has no
/// voters before or after the change.
[[nodiscard]] conf_result enter_joint(const conf_state& from,
                                      std::span<const conf_change::single> changes,
                                      bool auto_leave);
/// Leaves a joint configuration. Fails if the configuration is not joint.
[[nodiscard]] conf_result leave_joint(const conf_state& from);
/// Calls change_simple(), enter_joint() or leave_joint(), depending on `change`.
[[nodiscard]] conf_result apply_change(const conf_state& from, const conf_change& change);

/// Checks that the member lists are sorted, and disjoint where required.
[[nodiscard]] tl::expected<void, std::string> check_conf(const conf_state& conf);

}  // namespace blixard::raft
