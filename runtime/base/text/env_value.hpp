// Cleans up the values of environment variables. Values that come from a systemd EnvironmentFile,
// from Compose or from users often have whitespace or quotes around them.
#pragma once

#include <string_view>

namespace blixard {

/// Removes surrounding whitespace and one pair of enclosing quotes. A list of quoted items, such as
/// '"a","b"', keeps its quotes.
[[nodiscard]] constexpr std::string_view trim_and_unquote(std::string_view text) noexcept {
  constexpr std::string_view blanks = " \t\r\n";
  const auto first = text.find_first_not_of(blanks);
  if (first == std::string_view::npos) return {};
  text = text.substr(first, text.find_last_not_of(blanks) - first + 1);
  if (text.size() < 2 || text.front() != text.back()) return text;
  const auto inside = text.substr(1, text.size() - 2);
  const bool quotes = text.front() == '"' || text.front() == '\'';
  return quotes && inside.find(text.front()) == std::string_view::npos ? inside : text;
}

}  // namespace blixard
