#include "runtime/sso/sign_in.hpp"

#include <cjose/cjose.h>

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "messages/check.hpp"
#include "messages/domain/identities.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/url.hpp"
#include "runtime/sso/id_token.hpp"

namespace blixard::sso {
namespace {

using nlohmann::json;
using form = std::vector<std::pair<std::string_view, std::string>>;
template <class T>
using outcome = tl::expected<T, error>;

constexpr std::uint32_t provider_timeout_ms = 5000;
constexpr int claimed_groups_max = 1000;
constexpr std::size_t user_name_max_bytes = 40;
constexpr std::size_t identity_hash_bytes = 8;
constexpr std::uint32_t default_poll_seconds = 5;

tl::unexpected<error> sign_in_error(errc code, std::string message, std::string hint = {}) {
  return tl::unexpected(make_error(code, std::move(message), std::move(hint)));
}

std::string digest_of(const std::string& text) {
  sha256 hash;
  hash.add(text);
  return hash.end();
}

std::string base64_url(std::string_view bytes) {
  char* text = nullptr;
  std::size_t size = 0;
  CHECK(cjose_base64url_encode(reinterpret_cast<const std::uint8_t*>(bytes.data()), bytes.size(),
                               &text, &size, nullptr));
  return std::unique_ptr<char, cjose_dealloc_fn_t>{text, cjose_get_dealloc()}.get();
}

std::string encoded_form(const form& values) {
  std::string out;
  for (const auto& [name, value] : values)
    out += (out.empty() ? "" : "&") + std::string{name} + "=" + percent_encode(value);
  return out;
}

std::uint32_t seconds_member(const json& object, const char* name, std::uint32_t absent) {
  const auto value = object.value(name, json{});
  return value.is_number()
             ? static_cast<std::uint32_t>(std::clamp(value.get<double>(), 1.0, 3600.0))
             : absent;
}

/// Finds a claim by its name, or else by a path such as "realm_access.roles".
json claim_in(const json& claims, const std::string& name) {
  if (!claims.is_object()) return {};
  if (claims.contains(name)) return claims[name];
  const auto dot = name.find('.');
  if (dot == std::string::npos) return {};
  return claim_in(claims.value(name.substr(0, dot), json{}), name.substr(dot + 1));
}

/// The first part is for people. The second identifies the user, whose name may change or repeat.
std::string user_name_of(const json& claims, const pb::Identity& identity) {
  auto name = text_member(claims, "preferred_username");
  if (name.empty()) name = text_member(claims, "email");
  if (name.empty()) name = identity.subject();
  name.resize(std::min(name.size(), user_name_max_bytes));
  std::ranges::replace_if(
      name,
      [](char c) {
        return c != '@' && percent_encode({&c, 1}).size() != 1;
      },
      '_');
  const auto hash = digest_of(identity.issuer() + '\0' + identity.subject());
  return std::string{sso_user_prefix} + name + ":" +
         hex_encode(hash.substr(0, identity_hash_bytes));
}

class sign_in_step {
 public:
  sign_in_step(const pb::Sso& settings, const pb::SignIn& request, std::int64_t now_ms,
               const http_client& http)
      : settings_(settings), request_(request), now_ms_(now_ms), http_(http) {}

  outcome<sign_in_outcome> run() {
    if (request_.step() == pb::SignIn::CHECK_PROVIDER)
      return discover()
          .and_then([&] { return url_in(provider_, "token_endpoint"); })
          .map([](const auto& /*url*/) { return sign_in_outcome{pb::SignInPrompt{}}; });
    if (request_.hash().size() != sha256::bytes)
      return sign_in_error(errc::invalid_argument, "a sign-in needs the hash of a secret");
    if (request_.step() == pb::SignIn::FINISH_BROWSER && request_.state() != derived("state"))
      return sign_in_error(errc::permission_denied, "this sign-in was not started in this browser",
                           "sign in again");
    if (auto ok = discover(); !ok) return tl::unexpected(ok.error());
    if (request_.step() == pb::SignIn::BEGIN_BROWSER) return begin_browser();
    if (request_.step() == pb::SignIn::BEGIN_DEVICE) return begin_device();
    return redeem_code();
  }

 private:
  [[nodiscard]] std::string derived(const char* purpose) const {
    return base64_url(digest_of(purpose + request_.hash()));
  }
  [[nodiscard]] form with_challenge(form values) const {
    values.emplace_back("scope", settings_.scope());
    values.emplace_back("code_challenge", base64_url(digest_of(derived("verifier"))));
    values.emplace_back("code_challenge_method", "S256");
    return values;
  }

  [[nodiscard]] outcome<json> fetch(curl_request request) const {
    request.ca = settings_.ca();
    request.timeout_ms = provider_timeout_ms;
    request.headers.emplace_back("Accept: application/json");
    const auto response = http_(request);
    if (!response)
      return sign_in_error(errc::unavailable,
                           "cannot reach the provider: " + response.error().message,
                           "tokens and certificates still work");
    auto body = parse_object(response->body);
    if (body.is_null() || (response->status != 200 && text_member(body, "error").empty()))
      return sign_in_error(errc::unavailable,
                           "the provider answered " + printable(request.url) + " with status " +
                               std::to_string(response->status) +
                               (body.is_null() ? " and no JSON" : ""),
                           "tokens and certificates still work");
    return body;
  }

  /// A URL from the provider must be as secure as the issuer's, and a browser must not run it.
  [[nodiscard]] outcome<std::string> url_in(const json& object, const char* name) const {
    auto url = text_member(object, name);
    const auto parts = split_url(url);
    if (parts && (parts->scheme == "https" ||
                  (parts->scheme == "http" && settings_.issuer().starts_with("http:"))))
      return url;
    return sign_in_error(errc::invalid_state, std::string{"the provider offers no valid "} + name,
                         "enable that for this client at the provider");
  }

  outcome<void> discover() {
    auto base = settings_.issuer();
    if (base.ends_with('/')) base.pop_back();
    auto got = fetch({.url = base + "/.well-known/openid-configuration"});
    if (!got) return tl::unexpected(got.error());
    provider_ = std::move(*got);
    if (const auto issuer = text_member(provider_, "issuer"); issuer != settings_.issuer())
      return sign_in_error(errc::invalid_state,
                           "the provider calls itself '" + excerpt(issuer) + "'",
                           "--issuer of `sso set` must be exactly the provider's issuer");
    return {};
  }

  [[nodiscard]] bool uses_cli_client() const {
    return !settings_.cli_client_id().empty() && (request_.step() == pb::SignIn::BEGIN_DEVICE ||
                                                  request_.step() == pb::SignIn::POLL_DEVICE);
  }
  [[nodiscard]] const std::string& client_id() const {
    return uses_cli_client() ? settings_.cli_client_id() : settings_.client_id();
  }

  [[nodiscard]] bool offers(const char* method) const {
    const auto all = provider_.value("token_endpoint_auth_methods_supported",
                                     json::array({"client_secret_basic"}));
    return all.is_array() && std::ranges::count(all, json(method)) != 0;
  }

  enum class secret_in : std::uint8_t { header, form };

  /// Posts as the client. Its secret goes into the form if the provider takes it no other way.
  [[nodiscard]] outcome<json> post(const char* endpoint, form values, secret_in wanted) const {
    return url_in(provider_, endpoint).and_then([&](std::string url) {
      curl_request request{.url = std::move(url)};
      const auto& secret =
          uses_cli_client() ? settings_.cli_client_secret() : settings_.client_secret();
      values.emplace_back("client_id", client_id());
      if (!secret.empty() && wanted == secret_in::header && offers("client_secret_basic")) {
        request.user = percent_encode(client_id());
        request.password = percent_encode(secret);
      } else if (!secret.empty()) {
        values.emplace_back("client_secret", secret);
      }
      request.body = encoded_form(values);
      return fetch(std::move(request));
    });
  }

  /// Dex reads the secret only from the form, and misses it only when the user confirms the code.
  /// Providers that want the header for this client refuse at once, so the form is tried first.
  [[nodiscard]] outcome<json> ask_for_device_code() const {
    const auto ask = [this](secret_in where) {
      return post("device_authorization_endpoint", with_challenge({}), where);
    };
    if (offers("client_secret_post"))
      if (auto got = ask(secret_in::form); got && !got->contains("error")) return got;
    return ask(secret_in::header);
  }

  static tl::unexpected<error> refusal_in(const json& answer) {
    const auto details = text_member(answer, "error_description");
    return sign_in_error(
        errc::permission_denied,
        "the provider has refused the sign-in: " + excerpt(text_member(answer, "error")) +
            (details.empty() ? "" : " (" + abridged(printable(details), 200) + ")"));
  }

  [[nodiscard]] outcome<sign_in_outcome> begin_browser() const {
    return url_in(provider_, "authorization_endpoint").map([&](const std::string& url) {
      pb::SignInPrompt prompt;
      prompt.set_url(url + (url.find('?') == std::string::npos ? "?" : "&") +
                     encoded_form(with_challenge({{"response_type", "code"},
                                                  {"client_id", settings_.client_id()},
                                                  {"redirect_uri", request_.redirect_uri()},
                                                  {"state", derived("state")},
                                                  {"nonce", derived("nonce")}})));
      return sign_in_outcome{std::move(prompt)};
    });
  }

  [[nodiscard]] outcome<sign_in_outcome> begin_device() const {
    const auto got = ask_for_device_code();
    if (!got) return tl::unexpected(got.error());
    if (got->contains("error")) return refusal_in(*got);
    auto url = url_in(*got, "verification_uri_complete");
    if (!url) url = url_in(*got, "verification_uri");
    if (!url && got->contains("verification_url"))
      url = url_in(*got, "verification_url");  // Google
    if (!url) return tl::unexpected(url.error());
    pb::SignInPrompt prompt;
    prompt.set_url(*url);
    prompt.set_user_code(text_member(*got, "user_code"));
    prompt.set_device_code(text_member(*got, "device_code"));
    prompt.set_interval_seconds(seconds_member(*got, "interval", default_poll_seconds));
    prompt.set_expires_seconds(seconds_member(*got, "expires_in", 600));
    return prompt;
  }

  [[nodiscard]] outcome<sign_in_outcome> redeem_code() const {
    const bool is_device = request_.step() == pb::SignIn::POLL_DEVICE;
    form values = is_device ? form{{"grant_type", "urn:ietf:params:oauth:grant-type:device_code"},
                                   {"device_code", request_.code()}}
                            : form{{"grant_type", "authorization_code"},
                                   {"code", request_.code()},
                                   {"redirect_uri", request_.redirect_uri()}};
    values.emplace_back("code_verifier", derived("verifier"));
    const auto tokens = post("token_endpoint", std::move(values), secret_in::header);
    if (!tokens) return tl::unexpected(tokens.error());
    const auto refusal = text_member(*tokens, "error");
    if (is_device && (refusal == "authorization_pending" || refusal == "slow_down")) {
      pb::SignInPrompt pending;
      if (refusal == "slow_down") pending.set_interval_seconds(default_poll_seconds);
      return pending;
    }
    if (!refusal.empty()) return refusal_in(*tokens);
    const auto keys = url_in(provider_, "jwks_uri").and_then([&](std::string url) {
      return fetch({.url = std::move(url)});
    });
    if (!keys) return tl::unexpected(keys.error());
    auto claims = verify_id_token(
        text_member(*tokens, "id_token"), *keys,
        {settings_.issuer(), client_id(), is_device ? "" : derived("nonce"), now_ms_ / 1000});
    if (!claims)
      return sign_in_error(errc::permission_denied,
                           "the provider's ID token was rejected: " + claims.error());
    return with_user_info(std::move(*claims), text_member(*tokens, "access_token"))
        .and_then([&](const json& all) { return session_for(all); });
  }

  /// Many providers put only the subject into the ID token.
  [[nodiscard]] outcome<json> with_user_info(json claims, const std::string& access_token) const {
    const auto url = url_in(provider_, "userinfo_endpoint");
    if (!claim_in(claims, settings_.groups_claim()).is_null() || !url ||
        printable(access_token) != access_token)
      return claims;
    auto info = fetch({.url = *url, .headers = {"Authorization: Bearer " + access_token}});
    if (!info) return info;
    if (info->contains("error")) return refusal_in(*info);
    if (text_member(*info, "sub") != text_member(claims, "sub"))
      return sign_in_error(errc::permission_denied,
                           "the provider's user info is about another subject");
    info->update(claims);
    return info;
  }

  [[nodiscard]] outcome<sign_in_outcome> session_for(const json& claims) const {
    const auto& name = settings_.groups_claim();
    const auto groups = claim_in(claims, name);
    const auto elsewhere = claims.value("_claim_names", json{});
    if (groups.is_null() && (elsewhere.contains(name) || claims.value("hasgroups", json{}) == true))
      return sign_in_error(
          errc::permission_denied,
          "you are in too many groups for the provider to list them in the token",
          "in Entra, emit only the groups that are assigned to the application, or use "
          "application roles with --groups-claim roles");
    if (const auto verified = claim_in(claims, name + "_verified");
        verified == false || verified == "false")
      return sign_in_error(errc::permission_denied,
                           "the provider has not verified your claim '" + printable(name) +
                               "', so it grants no role",
                           "verify it at the provider, and sign in again");
    pb::SessionCreate out;
    out.set_hash(request_.hash());
    auto& identity = *out.mutable_identity();
    identity.set_issuer(settings_.issuer());
    identity.set_subject(text_member(claims, "sub"));
    // A single string iterates like a list of one. Zitadel's roles are the keys of an object.
    for (const auto& item : groups.items())
      if (const json group = groups.is_object() ? json(item.key()) : item.value();
          group.is_string() && item.value() != false &&
          identity.groups_size() < claimed_groups_max &&
          is_valid_group(std::string{group_prefix} + group.get<std::string>()))
        identity.add_groups(group.get<std::string>());
    out.set_name(user_name_of(claims, identity));
    return out;
  }

  const pb::Sso& settings_;
  const pb::SignIn& request_;
  const std::int64_t now_ms_;
  const http_client& http_;
  json provider_;  // its discovery document
};

}  // namespace

tl::expected<sign_in_outcome, error> sign_in(const pb::Sso& settings, const pb::SignIn& request,
                                             std::int64_t now_ms, const http_client& http) {
  return sign_in_step{settings, request, now_ms, http}.run();
}

}  // namespace blixard::sso
