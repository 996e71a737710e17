// What others need of the command line's events (INTERNAL to the command line and its shells).
#pragma once

#include <string>

#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/format.hpp"

namespace blixard::cli {

/// What it prints with `-o json`: each event on a line of its own, without the last line end.
[[nodiscard]] std::string event_lines(const command_result& r);

}  // namespace blixard::cli
