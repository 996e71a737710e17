// What other commands say of the cluster's tasks (INTERNAL to the nouns). These are not the class
// `task`, which is one command in progress on this side.
#pragma once

#include <cstdint>
#include <string>

namespace blixard::repl {

/// For who has stopped waiting. `subject`: "the drain", "image web".
[[nodiscard]] std::string goes_on_as_task(const std::string& subject, std::uint64_t id);

}  // namespace blixard::repl
