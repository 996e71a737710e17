// Sentences about the devices of VMs, and the limits of their disks (INTERNAL).
#pragma once

#include <string>

#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// For say(). Empty: the code is about something else.
[[nodiscard]] std::string of_devices(const reason& why);

}  // namespace blixard::describe
