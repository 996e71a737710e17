// What a node sets for its whole process: the log, the heap, the number of open files.
#pragma once

#include <cstddef>
#include <string>

namespace blixard::apps {

/// On stderr.
void start_logging(const std::string& level);
/// Before there is much on the heap.
void return_large_memory();
/// Raises the limit of open files. How many clients the node takes: as many as that is enough for.
[[nodiscard]] std::size_t clients_allowed();

}  // namespace blixard::apps
