// Jobs, which are VMs that delete themselves: the formatting of a job's settings, and
// `wait job` (internal to the CLI).
#pragma once

#include <memory>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

// For a VM that is not a job, the next three functions return an empty string or null.
/// Returns text such as "at 2026-12-22 14:12:11Z or on exit, permanently".
[[nodiscard]] std::string job_text(const pb::Vm& vm);
/// Returns the short form for a table, such as "on exit, 12-22 14:12Z".
[[nodiscard]] std::string job_cell(const pb::Vm& vm);
[[nodiscard]] json job_json(const pb::Vm& vm);

/// Returns the procedure for `wait job`.
[[nodiscard]] std::unique_ptr<procedure> make_job_wait(const procedure_plan& plan);

}  // namespace blixard::cli
