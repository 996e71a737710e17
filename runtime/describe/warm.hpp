// Sentences about guests that begin from the memory of a snapshot, or boot instead.
#pragma once

#include <string>

#include "runtime/describe/fixes.hpp"

namespace blixard::describe {

/// Empty: it is about something else. `cause`: the sentence of pb::Why.because.
[[nodiscard]] std::string of_warm_start(const voice& v, const reason& why,
                                        const std::string& cause);

}  // namespace blixard::describe
