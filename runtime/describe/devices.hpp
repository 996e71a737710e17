// Sentences about VM devices and disk I/O limits. Internal to runtime/describe.
#pragma once

#include <string>

#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// Returns an empty string for a code of another topic.
[[nodiscard]] std::string device_sentence(const reason& why);

}  // namespace blixard::describe
