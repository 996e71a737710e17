// Reasons in the replicated state: codes from level 2 on, before that the sentences of the released
// programs (runtime/describe), which every member has to write alike.
#pragma once

#include <cstdint>

#include "messages/schema/cluster.pb.h"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/history.hpp"

namespace blixard::state {

using describe::because;
using describe::codes_level;
using describe::make_reason;
using describe::reason;
using describe::reasons;
using describe::said;

[[nodiscard]] bool is_same(const reason& a, const reason& b);
[[nodiscard]] bool is_same(const reasons& a, const reasons& b);

/// Why the VM is as it is. Where an earlier level has left a sentence: that.
[[nodiscard]] reason why_of(const pb::Vm& vm);
void set_why(pb::Vm& vm, const moment& now, reason why);
void clear_why(pb::Vm& vm);

/// What a node reports of its VM: its sentence where the code is longer, or deeper, than any that
/// nodes make.
[[nodiscard]] reason reported(const pb::VmReport::One& one, std::uint32_t level);
/// The same of a reason that comes without a sentence: its code alone.
[[nodiscard]] reason as_reported(const reason& why);

void add_reason(pb::NodeReason& to, const reason& why, std::uint32_t level);
/// As the state of that level has it, and answers that are remembered.
[[nodiscard]] pb::Decision in_level(pb::Decision decision, std::uint32_t level);
/// Why it fits nowhere; `verdict` is in_level().
void set_verdict(pb::Vm& vm, const pb::Decision& verdict);
void clear_verdict(pb::Vm& vm);
/// The VM has that verdict already.
[[nodiscard]] bool has_verdict(const pb::Vm& vm, const pb::Decision& verdict, std::uint32_t level);

}  // namespace blixard::state
