// Sentences about tasks: their titles, what they are waiting for, and their outcomes.
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/describe/fixes.hpp"
#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// Builds a reason with one of the TASK_ codes and the fields of the task that its sentence needs.
[[nodiscard]] reason about(const pb::Task& task, reason::Code what);

/// Fills in `what` and `waiting`.
void annotate(pb::Task& task, const namer& names);

/// Returns an empty string for a code of another topic. `cause` is the sentence for
/// `why.because()`.
[[nodiscard]] std::string task_sentence(const text_context& v, const reason& why,
                                        const std::string& cause);

}  // namespace blixard::describe
