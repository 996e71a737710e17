// Sentences about why a guest's memory was not, or cannot be, transferred to another node.
#pragma once

#include <string>

#include "runtime/describe/fixes.hpp"

namespace blixard::describe {

/// Returns an empty string for a code of another topic.
[[nodiscard]] std::string memory_sentence(const text_context& v, const reason& why);

}  // namespace blixard::describe
