// Sentences about a guest's memory that has not gone to another node, or cannot.
#pragma once

#include <string>

#include "runtime/describe/fixes.hpp"

namespace blixard::describe {

/// Empty: that reason is about something else.
[[nodiscard]] std::string of_memory(const voice& v, const reason& why);

}  // namespace blixard::describe
