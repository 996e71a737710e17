// The part of the `event` commands that the JSON output needs (INTERNAL to the command line and the
// shells).
#pragma once

#include <string>

#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/format.hpp"

namespace blixard::cli {

/// Renders `event follow -o json`: one event per line, without the final newline.
[[nodiscard]] std::string event_lines(const command_result& r);

}  // namespace blixard::cli
