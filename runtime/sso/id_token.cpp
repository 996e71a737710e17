#include "runtime/sso/id_token.hpp"

#include <cjose/cjose.h>

#include <algorithm>
#include <array>
#include <memory>
#include <optional>

#include "runtime/base/text/json_depth.hpp"
#include "runtime/base/text/text_table.hpp"

namespace blixard::sso {
namespace {

using nlohmann::json;
using signed_token = std::unique_ptr<cjose_jws_t, decltype(&cjose_jws_release)>;

/// "none" signs nothing, and with HMAC anyone who knows the public key or the client's secret
/// could.
constexpr auto signature_algorithms = std::to_array<std::string_view>(
    {"RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512"});
constexpr std::size_t subject_max_bytes = 255;

signed_token import_token(std::string_view text) {
  return {cjose_jws_import(text.data(), text.size(), nullptr), cjose_jws_release};
}

std::string header_of(const signed_token& token, const char* name) {
  const char* value = cjose_header_get(cjose_jws_get_protected(token.get()), name, nullptr);
  return value == nullptr ? "" : value;
}

bool may_have_signed(const json& key, const std::string& algorithm, const std::string& key_id) {
  const auto is_unset_or = [&](const char* name, const std::string& value) {
    return text_member(key, name).empty() || text_member(key, name) == value;
  };
  return text_member(key, "kty") == (algorithm.starts_with('E') ? "EC" : "RSA") &&
         is_unset_or("use", "sig") && is_unset_or("alg", algorithm) &&
         (key_id.empty() || text_member(key, "kid") == key_id);
}

/// Returns the payload if the key has signed the token.
std::optional<std::string> payload_signed_by(std::string_view text, const json& key) {
  const auto encoded = key.dump();
  const std::unique_ptr<cjose_jwk_t, decltype(&cjose_jwk_release)> imported{
      cjose_jwk_import(encoded.data(), encoded.size(), nullptr), cjose_jwk_release};
  const auto token = import_token(text);
  std::uint8_t* payload = nullptr;
  std::size_t size = 0;
  if (!imported || !token || !cjose_jws_verify(token.get(), imported.get(), nullptr) ||
      !cjose_jws_get_plaintext(token.get(), &payload, &size, nullptr))
    return std::nullopt;
  return std::string{reinterpret_cast<const char*>(payload), size};
}

bool is_for_client(const json& claims, const std::string& client_id) {
  const auto audience = claims.value("aud", json{});
  const auto party = text_member(claims, "azp");
  if (!party.empty() && party != client_id) return false;
  if (!audience.is_array()) return audience == client_id;
  return std::ranges::count(audience, json(client_id)) != 0 &&
         (audience.size() == 1 || !party.empty());
}

/// Returns why the claims are rejected, or an empty string.
std::string check_claims(const json& claims, const expected_claims& expected) {
  const auto now = static_cast<double>(expected.now_seconds);
  const auto seconds = [&](const char* name, double absent) {
    const auto value = claims.value(name, json{});
    return value.is_number() ? value.get<double>() : absent;
  };
  if (text_member(claims, "iss") != expected.issuer)
    return "it is from another issuer, " + excerpt(text_member(claims, "iss"));
  if (!is_for_client(claims, expected.client_id)) return "it is for another audience";
  if (seconds("exp", 0) + clock_leeway_seconds < now) return "it has expired; check the clocks";
  if (std::max(seconds("nbf", 0), seconds("iat", 0)) - clock_leeway_seconds > now)
    return "it is not valid yet; check the clocks";
  if (!expected.nonce.empty() && text_member(claims, "nonce") != expected.nonce)
    return "its nonce is from another sign-in";
  const auto subject = text_member(claims, "sub");
  return subject.empty() || subject.size() > subject_max_bytes ? "it has no valid subject" : "";
}

}  // namespace

json parse_object(std::string_view text) {
  auto parsed = nests_too_deeply(text) ? json{} : json::parse(text, nullptr, false);
  return parsed.is_object() ? parsed : json{};
}

std::string text_member(const json& object, const char* name) {
  const auto found = object.find(name);
  return found != object.end() && found->is_string() ? found->get<std::string>() : "";
}

tl::expected<json, std::string> verify_id_token(std::string_view token, const json& keys,
                                                const expected_claims& expected) {
  const auto parsed = import_token(token);
  if (!parsed)
    return tl::unexpected<std::string>("it is not a JWT with a supported signature algorithm");
  const auto algorithm = header_of(parsed, "alg");
  if (std::ranges::count(signature_algorithms, algorithm) == 0)
    return tl::unexpected("its signature algorithm " + excerpt(algorithm) + " is not accepted");
  const auto key_id = header_of(parsed, "kid");
  for (const auto& key : keys.is_object() ? keys.value("keys", json{}) : json{}) {
    const auto payload =
        may_have_signed(key, algorithm, key_id) ? payload_signed_by(token, key) : std::nullopt;
    if (!payload) continue;
    auto claims = parse_object(*payload);
    if (claims.is_null()) return tl::unexpected<std::string>("it has no claims");
    if (auto why = check_claims(claims, expected); !why.empty())
      return tl::unexpected(std::move(why));
    return claims;
  }
  return tl::unexpected<std::string>("none of the provider's keys matches its signature");
}

}  // namespace blixard::sso
