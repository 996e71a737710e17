// Reports how the durations and sizes in a command were understood. A flag takes part through the
// name of its value in the help: TIME, DURATION or SIZE. Pure.
#pragma once

#include <string>
#include <vector>

#include "runtime/cli/core/commands.hpp"

namespace blixard::cli {

/// Returns a warning for each number that has no unit and may have been meant in another unit.
[[nodiscard]] std::vector<std::string> unit_warnings(const invocation& inv);

/// Repeats the flags of a change, each after a space. Times get their unit, and secrets are
/// omitted.
[[nodiscard]] std::string given_flags_text(const invocation& inv);

}  // namespace blixard::cli
