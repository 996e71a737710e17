// What a request shows of who sends it, and whether a browser may have been tricked into it.
//
// Nothing is judged here that the door judges (actors/routing/authenticator.hpp): a token goes on
// as its hash, as that of a native client does. The cookie is the token's word, so that every node
// knows it without a table of sessions. Pure.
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

/// Without TLS: the page of a name that somebody has pointed at 127.0.0.1 is of the same origin as
/// the API, and only `Host` tells.
[[nodiscard]] std::optional<error> why_not_this_host(const http_request& request);
/// It comes from a page that this node has not served.
[[nodiscard]] std::optional<error> why_foreign(const http_request& request, bool has_tls);

/// The connection's certificate, if any, with the token of `Authorization`, or else of the cookie.
/// Errors: unauthenticated, where there is none of the three, or what is there is no word.
[[nodiscard]] tl::expected<net::proof, error> proof_in(const http_request& request,
                                                       net::proof of_connection);
/// Errors: unauthenticated.
[[nodiscard]] tl::expected<net::word, error> word_in(std::string_view text);

/// Lines for the head of an answer.
[[nodiscard]] std::string cookie_for(const net::word& token);
[[nodiscard]] std::string end_of_cookie();

}  // namespace blixard::api
