// Detects node names that look like node ids. A node can have any name, including one that looks
// like another node's id. Output must not identify a node by such a name, because a command that
// used the name would address the other node.
#pragma once

#include <string_view>

namespace blixard {

/// Returns true for names such as "2" and "node-2".
[[nodiscard]] constexpr bool reads_as_node_number(std::string_view name) noexcept {
  constexpr std::string_view default_prefix = "node-";
  if (name.starts_with(default_prefix)) name.remove_prefix(default_prefix.size());
  return !name.empty() && name.find_first_not_of("0123456789") == std::string_view::npos;
}

}  // namespace blixard
