// Display names of nodes: the assigned name if there is one, otherwise the id.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace blixard {

/// Returns the name of a node that was not given one.
[[nodiscard]] inline std::string default_node_name(std::uint64_t id) {
  return "node-" + std::to_string(id);
}

/// Returns true if the node has a name other than the default one.
[[nodiscard]] inline bool is_custom_node_name(std::uint64_t id, std::string_view name) {
  return !name.empty() && name != default_node_name(id);
}

/// Returns a label such as "node 3" or "node alpha".
[[nodiscard]] inline std::string node_label(std::uint64_t id, std::string_view name = {}) {
  return "node " + (is_custom_node_name(id, name) ? std::string{name} : std::to_string(id));
}

}  // namespace blixard
