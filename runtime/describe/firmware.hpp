// Sentences about the firmware of VMs (INTERNAL).
#pragma once

#include <string>

#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// For say(). Empty: the code is about something else.
[[nodiscard]] std::string of_firmware(const reason& why);

}  // namespace blixard::describe
