// The clone tool's files, embedded in the node's binary so that the node can copy them into a
// guest.
#pragma once

#include <string_view>

namespace blixard::clone_tool {

/// Returns the executable, for Linux on x86-64. Empty if the node was built on another
/// architecture.
[[nodiscard]] std::string_view program();
/// Returns the text of renew.sh.
[[nodiscard]] std::string_view script();

}  // namespace blixard::clone_tool
