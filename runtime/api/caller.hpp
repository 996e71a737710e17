// Extracts the credentials from an HTTP request, and rejects requests that a browser may have been
// tricked into sending.
//
// Credentials are not validated here. The token's hash is passed to the authenticator
// (actors/routing/authenticator.hpp), as for a native client. The cookie contains the token itself,
// so every node accepts it without a session table.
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
/// failing that, from the cookie. Fails with `unauthenticated` if there are no credentials or the
/// token is malformed.
[[nodiscard]] tl::expected<net::proof, error> request_credentials(
    const http_request& request, net::proof connection_credentials);
/// Parses a token. Fails with `unauthenticated`.
[[nodiscard]] tl::expected<net::token, error> parse_token(std::string_view text);

/// Return the Set-Cookie header lines that set and clear the login cookie.
[[nodiscard]] std::string cookie_for(const net::token& token);
[[nodiscard]] std::string expired_cookie();

}  // namespace blixard::api
