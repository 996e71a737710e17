// VM history at feature levels 0 and 1, where events are stored as sentences. The repeat count is
// appended to the sentence and parsed back from it, as in the released versions. Delete this file
// when support for these levels is dropped.
#pragma once

#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"

namespace blixard::state {

/// Returns the index of an equivalent event since the last command or placement, or -1.
[[nodiscard]] int find_same_text(const pb::Vm& vm, std::string_view text);
/// Returns `text` with a repeat count that is one higher than the event's.
[[nodiscard]] std::string with_next_count(const pb::VmEvent& event, std::string_view text);
/// Returns the event text for a VM that has finished, given the reason that its node reported.
[[nodiscard]] std::string finished_text(const std::string& reason);

}  // namespace blixard::state
