// Sentences about processors and machines of VMs, and about drains (INTERNAL).
#pragma once

#include <string>

#include "runtime/describe/fixes.hpp"
#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// For say(). Empty: the code is about something else.
[[nodiscard]] std::string of_mobility(const voice& v, const reason& why);

}  // namespace blixard::describe
