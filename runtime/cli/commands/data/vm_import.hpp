// `vm import`: its row of the grammar, and how its report is shown (INTERNAL to the noun `vm`).
#pragma once

#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

[[nodiscard]] command_spec vm_import_command();
[[nodiscard]] view import_report_view();

}  // namespace blixard::cli
