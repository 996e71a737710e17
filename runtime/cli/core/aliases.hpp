// Other names of commands and flags: earlier ones, and those that users know from other tools.
//
// The parser replaces an alias with the current name, so that no command has to know about it. Help
// lists the aliases, and the HTTP API has a route or a member for each of them.
#pragma once

#include <array>
#include <string_view>

namespace blixard::cli {

struct alias {
  std::string_view name;
  std::string_view old_name;
};

inline constexpr auto aliases = std::to_array<alias>({
    {"vm migrate", "vm move"},
    {"vm stats", "vm figures"},  // released name
    {"vm list", "vm ls"},
    {"vm restart", "vm reboot"},
    {"vm stop", "vm shutdown"},
    {"node drain", "node evacuate"},
    {"--replicas", "--copies"},
    {"--replica-lag", "--copy-lag"},
    {"--max-migrations", "--moves-at-once"},
});

/// Returns the current name of a command or flag: `name` itself unless it is an alias.
[[nodiscard]] constexpr std::string_view current_name(std::string_view name) noexcept {
  for (const auto& a : aliases)
    if (a.old_name == name) return a.name;
  return name;
}

/// Returns the alias of a command or flag, or an empty string if it has none.
[[nodiscard]] constexpr std::string_view alias_of(std::string_view name) noexcept {
  for (const auto& a : aliases)
    if (a.name == name) return a.old_name;
  return {};
}

}  // namespace blixard::cli
