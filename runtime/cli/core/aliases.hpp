// Other names of commands, which users know from other tools.
//
// The parser replaces an alias with the command's own name, so that no command has to know about
// it. Help lists the aliases, and the HTTP API has a route for each of them.
#pragma once

#include <array>
#include <string_view>

namespace blixard::cli {

struct alias {
  std::string_view name;
  std::string_view other_name;
};

inline constexpr auto aliases = std::to_array<alias>({
    {"vm list", "vm ls"},
    {"vm restart", "vm reboot"},
    {"vm stop", "vm shutdown"},
    {"node drain", "node evacuate"},
});

/// Returns the current name of a command: `name` itself unless it is an alias.
[[nodiscard]] constexpr std::string_view current_name(std::string_view name) noexcept {
  for (const auto& a : aliases)
    if (a.other_name == name) return a.name;
  return name;
}

/// Returns the alias of a command, or an empty string if it has none.
[[nodiscard]] constexpr std::string_view alias_of(std::string_view name) noexcept {
  for (const auto& a : aliases)
    if (a.name == name) return a.other_name;
  return {};
}

}  // namespace blixard::cli
