// Sentences about live moves.
#pragma once

#include <string>

#include "runtime/describe/fixes.hpp"

namespace blixard::describe {

/// For say(). Empty: it is about something else.
[[nodiscard]] std::string of_move(const voice& v, const reason& why, const std::string& cause);

}  // namespace blixard::describe
