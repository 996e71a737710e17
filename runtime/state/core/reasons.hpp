// Stores reasons in the replicated state. From feature level 2 on they are codes. At levels 0 and 1
// they are the sentences of the released versions (runtime/describe), which every member must write
// identically.
#pragma once

#include <cstdint>

#include "messages/domain/levels.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/history.hpp"

namespace blixard::state {

using describe::because;
using describe::make_reason;
using describe::reason;
using describe::reasons;
using describe::verbatim_reason;

[[nodiscard]] bool is_same(const reason& a, const reason& b);
[[nodiscard]] bool is_same(const reasons& a, const reasons& b);

/// Returns the reason for the VM's current state. If an earlier level stored a sentence, the reason
/// wraps that sentence.
[[nodiscard]] reason why_of(const pb::Vm& vm);
void set_why(pb::Vm& vm, const moment& now, reason why);
void clear_why(pb::Vm& vm);

/// Returns the reason in a node's report. Falls back to the report's sentence below level 2, and if
/// the code is larger or more deeply nested than any that a node produces.
[[nodiscard]] reason reported(const pb::VmReport::One& one, std::uint32_t level);
/// Checks the size and nesting depth of a reported reason that has no sentence. Returns only its
/// code if it exceeds the limits.
/// `wrappers` is the number of reasons that the proposer may have put around a stored one.
[[nodiscard]] reason bounded_reason(const reason& why, int wrappers = 0);

void add_reason(pb::NodeReason& to, const reason& why, std::uint32_t level);
/// Converts a decision to the form that the state and remembered answers have at that level.
[[nodiscard]] pb::Decision decision_at_level(pb::Decision decision, std::uint32_t level);
/// Stores why the VM fits on no node. `verdict` must come from decision_at_level().
void set_verdict(pb::Vm& vm, const pb::Decision& verdict);
void clear_verdict(pb::Vm& vm);
/// Returns true if the VM already has that verdict.
[[nodiscard]] bool has_verdict(const pb::Vm& vm, const pb::Decision& verdict, std::uint32_t level);

}  // namespace blixard::state
