// A node may be given any name, also one that reads as another node's number. Such a name must not
// stand for the node: a command that repeats it would go to the other one.
#pragma once

#include <string_view>

namespace blixard {

/// "2", or "node-2".
[[nodiscard]] constexpr bool reads_as_node_number(std::string_view name) noexcept {
  constexpr std::string_view usual = "node-";
  if (name.starts_with(usual)) name.remove_prefix(usual.size());
  return !name.empty() && name.find_first_not_of("0123456789") == std::string_view::npos;
}

}  // namespace blixard
