// Sentences about comparisons of copies, and about the trash.
#pragma once

#include <string>

#include "runtime/describe/fixes.hpp"

namespace blixard::describe {

/// Empty: it is about something else.
[[nodiscard]] std::string of_keeping(const voice& v, const reason& why);

}  // namespace blixard::describe
