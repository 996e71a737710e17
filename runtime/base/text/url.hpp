// Splits the URL of a service outside the cluster, and encodes form values.
#pragma once

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>

#include "runtime/base/text/hex.hpp"

namespace blixard {

/// The views point into the parsed text.
struct url_parts {
  std::string_view scheme;
  std::string_view host;  // with its port, if any
  bool has_user = false;

  [[nodiscard]] bool is_loopback() const {
    const auto name = host.substr(0, host.ends_with(']') ? host.size() : host.rfind(':'));
    return name == "localhost" || name == "127.0.0.1" || name == "[::1]";
  }
};

/// Returns nullopt unless the text is SCHEME://HOST[/...] in printable ASCII without spaces.
[[nodiscard]] inline std::optional<url_parts> split_url(std::string_view text) {
  const auto at = text.find("://");
  if (at == std::string_view::npos ||
      std::ranges::any_of(text, [](char c) { return c <= ' ' || c > '~' || c == '\\'; }))
    return std::nullopt;
  url_parts out{.scheme = text.substr(0, at), .host = text.substr(at + 3)};
  out.host = out.host.substr(0, out.host.find_first_of("/?#"));
  if (const auto user_end = out.host.rfind('@'); user_end != std::string_view::npos) {
    out.host.remove_prefix(user_end + 1);
    out.has_user = true;
  }
  return out.host.empty() ? std::nullopt : std::optional{out};
}

[[nodiscard]] inline std::string percent_encode(std::string_view text) {
  constexpr std::string_view plain =
      "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._~";
  std::string out;
  for (const char& c : text)
    out += plain.find(c) != std::string_view::npos ? std::string{c} : "%" + hex_encode({&c, 1});
  return out;
}

}  // namespace blixard
