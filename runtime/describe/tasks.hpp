// Sentences about tasks: their titles, what they are waiting for, and their outcomes.
#pragma once

#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/describe/fixes.hpp"
#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// Builds a reason with one of the TASK_ codes and the fields of the task that its sentence needs.
[[nodiscard]] reason about(const pb::Task& task, reason::Code what);

/// These names are JSON values.
[[nodiscard]] std::string_view name_of(pb::Task::Step step);

/// Formats a name as "web", or as "shop/web" outside the default tenant.
[[nodiscard]] std::string with_tenant(std::string_view tenant, const std::string& name);

/// Fills in the texts of the task and its steps, and removes the steps' requests. A workflow waits
/// for its running steps.
void annotate(pb::Task& task, const namer& names);
/// Says why a workflow has failed, what it has done and what is left. Precondition: annotate().
[[nodiscard]] std::string failure_report(const pb::Task& task);

/// Returns an empty string for a code of another topic. `cause` is the sentence for
/// `why.because()`.
[[nodiscard]] std::string task_sentence(const text_context& v, const reason& why,
                                        const std::string& cause);

}  // namespace blixard::describe
