// Process-wide settings of a node: logging, the heap and the open file limit.
#pragma once

#include <cstddef>
#include <string>

namespace blixard::apps {

/// Logs to stderr.
void start_logging(const std::string& level);
/// Logs the last line before the process exits.
void log_and_flush(const char* text);
/// Makes malloc return large blocks to the kernel. Call this before the heap grows.
void return_large_memory();
/// Raises the open file limit, and returns the number of clients that the new limit allows.
[[nodiscard]] std::size_t clients_allowed();

}  // namespace blixard::apps
