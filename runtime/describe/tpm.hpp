// Sentences about a VM's TPM and about Windows guests.
#pragma once

#include <string>

#include "runtime/describe/fixes.hpp"

namespace blixard::describe {

/// Returns an empty string for a code of another topic.
[[nodiscard]] std::string tpm_sentence(const reason& why);

}  // namespace blixard::describe
