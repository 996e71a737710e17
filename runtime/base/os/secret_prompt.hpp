// A secret that a person types.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace blixard {

/// Asks on standard error, and reads one line of the terminal at standard input without showing it.
/// What was pasted behind that line is dropped, so that no shell and no history gets it. Nothing:
/// Ctrl-C, Ctrl-D, more than 4 KiB, or the terminal is gone.
[[nodiscard]] std::optional<std::string> ask_hidden_line(std::string_view question);

}  // namespace blixard
