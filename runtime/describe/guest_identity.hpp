// Sentences about giving a clone, which starts from another guest's memory, its own identity.
#pragma once

#include <string>

#include "messages/schema/reasons.pb.h"

namespace blixard::describe {

/// Returns an empty string for a code of another topic.
[[nodiscard]] std::string guest_identity_sentence(const pb::Why& why);

}  // namespace blixard::describe
