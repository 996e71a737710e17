// Reports how the durations and sizes in a command were understood. A flag takes part through the
// name of its value in the help: TIME, DURATION or SIZE. Pure.
#pragma once

#include <string>
#include <vector>

#include "runtime/cli/core/commands.hpp"

namespace blixard::cli {

/// Returns a warning for each number that has no unit and may have been meant in another unit.
[[nodiscard]] std::vector<std::string> unit_warnings(const invocation& inv);

/// Returns the command's durations with their units, as in "--keep-deleted 7s". May be empty.
[[nodiscard]] std::string durations_text(const invocation& inv);

}  // namespace blixard::cli
