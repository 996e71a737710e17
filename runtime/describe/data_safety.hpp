// Sentences about replica verification and the trash.
#pragma once

#include <string>

#include "runtime/describe/fixes.hpp"

namespace blixard::describe {

/// Returns an empty string for a code of another topic.
[[nodiscard]] std::string data_safety_sentence(const text_context& v, const reason& why);
[[nodiscard]] std::string survey_sentence(const text_context& v, const reason& why);

}  // namespace blixard::describe
