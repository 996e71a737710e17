// Asks the person at the terminal that is standard input. The question appears there even if
// standard output and standard error are redirected.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace blixard {

/// Prints `question` and reads one line from standard input, which must be a terminal. Returns an
/// empty string if no whole line of up to 4 KiB arrives before a signal, the end of the input, or
/// `stop_fd` becoming readable.
[[nodiscard]] std::string prompt_for_line(std::string_view question, int stop_fd = -1);

/// Like prompt_for_line(), but without an echo. Discards anything pasted after that line, so that
/// it reaches neither the shell nor its history. Returns nullopt on Ctrl-C or Ctrl-D, if the line
/// exceeds 4 KiB, or if the terminal is closed.
[[nodiscard]] std::optional<std::string> prompt_for_secret(std::string_view question);

}  // namespace blixard
