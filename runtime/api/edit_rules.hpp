// Tells a form how to edit an object with its `set` command: the member `x-edit` of a parameter in
// the OpenAPI document (see README.md). Most of it follows from the flags' defaults, the table of
// VM settings and the sections of stack files. Pure.
#pragma once

#include <nlohmann/json.hpp>

#include "runtime/cli/core/commands.hpp"

namespace blixard::api {

/// Returns null if there is nothing to say about this flag of the command.
[[nodiscard]] nlohmann::ordered_json edit_rule_of(const cli::command_spec& command,
                                                  std::string_view flag);

}  // namespace blixard::api
