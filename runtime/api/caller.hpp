// Extracts the credentials from an HTTP request, and rejects requests that a browser may have been
// tricked into sending.
//
// Credentials are not validated here. The token's hash is passed to the authenticator
// (actors/routing/authenticator.hpp), as for a native client.
//
// A browser has a session instead, whose secret has two halves. One is a cookie, which scripts
// cannot read, but which the browser also sends to every other port of the host. The other is a key
// that the page keeps in its own storage, which no other port can read. Neither works alone.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/http.hpp"
#include "runtime/net/tls/tls_identity.hpp"
#include "runtime/net/tls/token.hpp"

namespace blixard::api {

/// Returns an error unless `Host` is a loopback address. Without TLS, this prevents DNS rebinding:
/// a page whose name points at 127.0.0.1 has the API's origin, and only `Host` reveals it.
[[nodiscard]] std::optional<error> check_host_header(const http_request& request);
/// Returns an error if the request comes from a page that this node did not serve.
[[nodiscard]] std::optional<error> check_origin(const http_request& request, bool has_tls);

/// Returns the connection's certificate, if any, together with the token from `Authorization` or,
/// failing that, the session. Fails with `unauthenticated` if there are no credentials or the
/// token is malformed.
[[nodiscard]] tl::expected<net::proof, error> request_credentials(
    const http_request& request, net::proof connection_credentials);
/// Parses a token. Fails with `unauthenticated`.
[[nodiscard]] tl::expected<net::token, error> parse_token(std::string_view text);

/// The query parameter that replaces the key's header where a browser cannot send one.
inline constexpr std::string_view session_key_parameter = "session_key";

struct browser_session {
  std::string cookie;
  std::string key;  // random digits, followed by net::proof::session_of

  /// Returns a session with a new key. It keeps the browser's cookie, if it has one, because the
  /// pages of other nodes on the same host depend on it.
  [[nodiscard]] static browser_session generate(std::string cookie, std::string_view token_id);
  /// A half that is missing or malformed is empty.
  [[nodiscard]] static browser_session of(const http_request& request);

  [[nodiscard]] bool is_complete() const { return !cookie.empty() && !key.empty(); }
  /// Returns the connection's credentials with this session. @pre is_complete()
  [[nodiscard]] net::proof added_to(net::proof credentials) const;
  /// Returns the header lines that hand both halves to the browser.
  [[nodiscard]] std::string headers() const;
};

/// Returns the header line that clears the cookie.
[[nodiscard]] std::string expired_cookie();
/// Returns true if the cookie is not half of a session. It may be a token, which must not stay.
[[nodiscard]] bool has_foreign_cookie(const http_request& request);

}  // namespace blixard::api
