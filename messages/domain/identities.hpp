// The names of users and groups that come from single sign-on. Local names are DNS labels, so the
// two kinds can never collide.
#pragma once

#include <cstdint>
#include <string_view>

namespace blixard {

/// The name of every client in a cluster without TLS, which only the node's user and root can use.
inline constexpr std::string_view owner_name = "owner";

inline constexpr std::string_view group_prefix = "group:";
inline constexpr std::string_view sso_user_prefix = "sso:";
inline constexpr std::size_t group_name_max_bytes = 120;

inline constexpr std::uint32_t default_session_seconds = 8 * 3600;
inline constexpr std::uint32_t session_max_seconds = 7 * 86'400;

[[nodiscard]] constexpr bool is_group(std::string_view name) noexcept {
  return name.starts_with(group_prefix);
}
[[nodiscard]] constexpr bool is_sso_user(std::string_view name) noexcept {
  return name.starts_with(sso_user_prefix);
}

/// Returns true for "group:" followed by the provider's name for a group, which may be any text
/// without control characters.
[[nodiscard]] constexpr bool is_valid_group(std::string_view name) noexcept {
  for (const char c : name)
    if (static_cast<unsigned char>(c) < ' ' || c == 0x7f) return false;
  return is_group(name) && name.size() > group_prefix.size() &&
         name.size() <= group_prefix.size() + group_name_max_bytes;
}

}  // namespace blixard
