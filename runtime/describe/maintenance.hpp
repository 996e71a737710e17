// Sentences about the maintenance of hosts (`cluster maintain`).
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/describe/fixes.hpp"
#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// Fills in `waiting` and `reason`.
void annotate(pb::Maintenance& maintenance, const namer& names);

/// Returns an empty string for a code of another topic. `cause` is the sentence for
/// `why.because()`.
[[nodiscard]] std::string maintenance_sentence(const text_context& v, const reason& why,
                                               const std::string& cause);

}  // namespace blixard::describe
