// What tasks are called, what they wait for, and what has become of them.
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/describe/fixes.hpp"
#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// One of the codes of what becomes of a task, with all that its sentence takes.
[[nodiscard]] reason about(const pb::Task& task, reason::Code what);

/// Fills in `what` and `waiting`.
void put_words(pb::Task& task, const namer& names);

/// For say(). Empty: the code is about no task.
[[nodiscard]] std::string of_task(const voice& v, const reason& why, const std::string& cause);

}  // namespace blixard::describe
