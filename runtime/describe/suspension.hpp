// Sentences about saved memory.
#pragma once

#include <string>

#include "runtime/describe/fixes.hpp"

namespace blixard::describe {

/// Empty: it is about something else. `cause`: the sentence of its `because`.
[[nodiscard]] std::string of_suspension(const voice& v, const reason& why,
                                        const std::string& cause);

}  // namespace blixard::describe
