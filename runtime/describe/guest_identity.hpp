// Sentences about making the copy of a guest's memory a machine of its own.
#pragma once

#include <string>

#include "messages/schema/reasons.pb.h"

namespace blixard::describe {

/// Empty: that reason is about something else.
[[nodiscard]] std::string of_guest_identity(const pb::Why& why);

}  // namespace blixard::describe
