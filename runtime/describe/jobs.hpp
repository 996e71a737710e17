// Sentences about jobs: VMs that are deleted automatically.
#pragma once

#include <string>

#include "messages/schema/reasons.pb.h"

namespace blixard::describe {

/// Returns an empty string for a code of another topic. `cause` is the sentence for
/// `why.because()`.
[[nodiscard]] std::string job_sentence(const pb::Why& why, const std::string& cause);

}  // namespace blixard::describe
