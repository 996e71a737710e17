// Events of clusters of levels 0 and 1, which are sentences: how often a node saw the same stands
// at their end, and is read back from there, as the released programs do. Goes with these levels.
#pragma once

#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"

namespace blixard::state {

/// The event that says the same since the last command or placement; -1: there is none.
[[nodiscard]] int find_same_text(const pb::Vm& vm, std::string_view text);
/// The text once more than the event has it.
[[nodiscard]] std::string once_more(const pb::VmEvent& event, std::string_view text);
/// What an event says of a VM that has finished, by its node's words.
[[nodiscard]] std::string finished_text(const std::string& reason);

}  // namespace blixard::state
