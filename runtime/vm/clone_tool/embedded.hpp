// The keeper's files, as the node has them: what it gives to a guest.
#pragma once

#include <string_view>

namespace blixard::clone_tool {

/// For Linux on x86-64. Empty where the node was built on another kind of processor.
[[nodiscard]] std::string_view program();
/// renew.sh
[[nodiscard]] std::string_view script();

}  // namespace blixard::clone_tool
