#include "runtime/api/caller.hpp"

#include <utility>

#include "messages/domain/identities.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/net/io/address.hpp"

namespace blixard::api {
namespace {

// Browsers accept a __Host- cookie only from this exact host, and only over TLS.
constexpr std::string_view cookie_prefix = "__Host-blixard=";
constexpr std::string_view key_header = "Blixard-Session-Key";
constexpr std::size_t secret_digits = 2 * net::token::part_bytes;  // in each half of a session

std::string set_cookie(const std::string& value, std::uint32_t max_age_s) {
  return "Set-Cookie: " + std::string(cookie_prefix) + value +
         "; Path=/; Max-Age=" + std::to_string(max_age_s) +
         "; HttpOnly; Secure; SameSite=Strict\r\n";
}

tl::unexpected<error> no_credentials(std::string why) {
  return tl::unexpected(
      make_error(errc::unauthenticated, std::move(why),
                 "send `Authorization: Bearer TOKEN`; create a token with `token create NAME`"));
}

std::optional<std::string_view> login_cookie_value(const http_request& request) {
  for (const auto one : http_list(request.header("cookie").value_or(""), ';'))
    if (one.starts_with(cookie_prefix)) return one.substr(cookie_prefix.size());
  return std::nullopt;
}

}  // namespace

std::optional<error> check_host_header(const http_request& request) {
  const auto host = request.header("host");
  if (!host) return std::nullopt;  // not a browser
  const auto name = host->substr(0, host->ends_with(']') ? host->size() : host->rfind(':'));
  const auto where = net::address::parse(std::string(name) + ":0");
  if (where && net::is_loopback(*where)) return std::nullopt;
  return make_error(errc::invalid_argument,
                    "without TLS, the Host header must be a loopback address",
                    "use 127.0.0.1 or localhost in the URL");
}

std::optional<error> check_origin(const http_request& request, bool has_tls) {
  const auto site = request.header("sec-fetch-site").value_or("none");
  const auto origin = request.header("origin");
  const auto is_from = [&](const std::string& scheme) {
    return equal_ignoring_case(*origin, scheme + std::string(request.header("host").value_or("")));
  };
  if ((site == "none" || site == "same-origin") &&
      (!origin || is_from("https://") || (!has_tls && is_from("http://"))))
    return std::nullopt;
  return make_error(errc::permission_denied, "cross-origin requests are not allowed",
                    "a proxy must forward the Host header");
}

tl::expected<net::token, error> parse_token(std::string_view text) {
  return net::token::parse(text).map_error([](error why) {
    why.code = errc::unauthenticated;
    return why;
  });
}

tl::expected<net::proof, error> request_credentials(const http_request& request,
                                                    net::proof connection_credentials) {
  const auto header = request.header("authorization");
  if (!header) {
    const auto session = browser_session::of(request);
    if (session.is_complete()) return session.added_to(std::move(connection_credentials));
    if (connection_credentials.holder) return connection_credentials;
    return no_credentials(session.cookie.empty()
                              ? "the request has no token, session or client certificate"
                              : "the cookie is valid only with the header Blixard-Session-Key");
  }
  constexpr std::string_view scheme = "bearer ";
  if (!equal_ignoring_case(header->substr(0, scheme.size()), scheme))
    return no_credentials("the Authorization header has no Bearer token");
  return parse_token(header->substr(scheme.size())).map([&](const net::token& token) {
    connection_credentials.token = net::hash_of_secret(token.secret);
    return connection_credentials;
  });
}

browser_session browser_session::generate(std::string cookie, std::string_view token_id) {
  return {cookie.empty() ? hex_encode(net::generate_secret()) : std::move(cookie),
          hex_encode(net::generate_secret()) + std::string{token_id}};
}

browser_session browser_session::of(const http_request& request) {
  browser_session out{std::string{login_cookie_value(request).value_or("")},
                      std::string{request.header(key_header).value_or("")}};
  if (const auto pairs = out.key.empty() ? parse_http_query(request.query) : std::nullopt)
    for (const auto& [name, value] : *pairs)
      if (name == session_key_parameter) out.key = value;
  if (hex_decode(out.cookie).size() != net::token::part_bytes) out.cookie.clear();
  if (out.key.size() < secret_digits) out.key.clear();
  return out;
}

net::proof browser_session::added_to(net::proof credentials) const {
  credentials.token = net::hash_of_secret(cookie + key);
  credentials.session_of = key.substr(secret_digits);
  return credentials;
}

std::string browser_session::headers() const {
  return set_cookie(cookie, session_max_seconds) + std::string{key_header} + ": " + key + "\r\n";
}

bool has_foreign_cookie(const http_request& request) {
  return login_cookie_value(request) && browser_session::of(request).cookie.empty();
}

std::string expired_cookie() { return set_cookie("", 0); }

}  // namespace blixard::api
