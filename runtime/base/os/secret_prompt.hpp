// Reads a secret from the terminal without echoing it.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace blixard {

/// Prints `question` to standard error and reads one line from standard input, which must be a
/// terminal. Discards anything pasted after that line, so that it reaches neither the shell nor its
/// history. Returns nullopt on Ctrl-C or Ctrl-D, if the line exceeds 4 KiB, or if the terminal is
/// closed.
[[nodiscard]] std::optional<std::string> prompt_for_secret(std::string_view question);

}  // namespace blixard
