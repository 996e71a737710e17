// Sentences about warm starts from a snapshot's memory, and why a guest boots instead.
#pragma once

#include <string>

#include "runtime/describe/fixes.hpp"

namespace blixard::describe {

/// Returns an empty string for a code of another topic. `cause` is the sentence for
/// `why.because()`.
[[nodiscard]] std::string warm_start_sentence(const text_context& v, const reason& why,
                                              const std::string& cause);

}  // namespace blixard::describe
