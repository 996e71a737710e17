// Sentences about the TPM of a VM, and about Windows.
#pragma once

#include <string>

#include "runtime/describe/fixes.hpp"

namespace blixard::describe {

/// Empty: it is about something else.
[[nodiscard]] std::string of_tpm_and_windows(const reason& why);

}  // namespace blixard::describe
