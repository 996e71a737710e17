// Sentences about replica verification and the trash.
#pragma once

#include <string>

#include "runtime/describe/fixes.hpp"

namespace blixard::describe {

/// Returns an empty string for a code of another topic.
[[nodiscard]] std::string data_safety_sentence(const text_context& v, const reason& why);
[[nodiscard]] std::string survey_sentence(const text_context& v, const reason& why);
/// Says what --accept-loss uses for the disk. `node` names its node.
[[nodiscard]] std::string rescue_text(const pb::Rescue::Item& disk, const std::string& node);

}  // namespace blixard::describe
