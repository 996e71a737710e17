// Adds readable text to objects of the replicated state before they are sent in an answer. The
// sentence for each reason code goes into the text field that clients of every release read.
#pragma once

#include "messages/schema/cluster.pb.h"
#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

void annotate(pb::Vm& vm, const namer& names = {});
void annotate(pb::Decision& decision, const namer& names = {});
/// Annotates the VM or the decision in the answer, if it has one.
void annotate(pb::Answer& answer, const namer& names = {});

/// Returns true if the VM has a reason code that needs a sentence, not counting its events.
[[nodiscard]] bool has_reasons(const pb::Vm& vm) noexcept;

}  // namespace blixard::describe
