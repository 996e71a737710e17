// Sentences about a VM's firmware, its TPM, and Windows guests. Internal to runtime/describe.
#pragma once

#include <string>

#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// Returns an empty string for a code of another topic.
[[nodiscard]] std::string firmware_sentence(const reason& why);

}  // namespace blixard::describe
