// How a node is called: by the name that it was given, else by its number.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace blixard {

/// The name of a node that was given none.
[[nodiscard]] inline std::string usual_node_name(std::uint64_t id) {
  return "node-" + std::to_string(id);
}

/// Whether its name says more than its number.
[[nodiscard]] inline bool is_own_node_name(std::uint64_t id, std::string_view name) {
  return !name.empty() && name != usual_node_name(id);
}

/// "node 3", or "node alpha".
[[nodiscard]] inline std::string node_label(std::uint64_t id, std::string_view name = {}) {
  return "node " + (is_own_node_name(id, name) ? std::string{name} : std::to_string(id));
}

}  // namespace blixard
