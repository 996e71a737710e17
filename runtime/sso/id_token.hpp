// Verifies an OpenID Connect ID token (OpenID Connect Core, section 3.1.3.7). cjose checks the
// signature. Does no I/O.
#pragma once

#include <cstdint>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

namespace blixard::sso {

/// How far the clocks of the provider and the node may differ.
inline constexpr std::int64_t clock_leeway_seconds = 60;

struct expected_claims {
  std::string issuer;
  std::string client_id;
  std::string nonce;  // empty in the device flow, which has none
  std::int64_t now_seconds = 0;
};

/// Returns the token's claims, or why it is rejected. `keys` is the provider's JSON Web Key Set.
/// Only RSA and elliptic-curve signatures are accepted.
[[nodiscard]] tl::expected<nlohmann::json, std::string> verify_id_token(
    std::string_view token, const nlohmann::json& keys, const expected_claims& expected);

/// Parses untrusted JSON. Returns null unless it is an object of reasonable depth.
[[nodiscard]] nlohmann::json parse_object(std::string_view text);
/// Returns the member if it is a string, and otherwise an empty string.
[[nodiscard]] std::string text_member(const nlohmann::json& object, const char* name);

}  // namespace blixard::sso
