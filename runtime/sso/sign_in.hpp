// A node's side of a sign-in with OpenID Connect: the authorisation code flow with PKCE for the web
// UI, and the device flow (RFC 8628) for `blixard login`.
//
//   client: generates the session's secret      node                         provider
//      │ BEGIN, with the secret's hash ───────►  │ ── discovery ───────────────► │
//      │ ◄────────────────────────── where to go │                               │
//      │ ··············· the user signs in there ······························► │
//      │ FINISH or POLL, with the code ───────►  │ ── code; keys; user info ───► │
//      │ ◄── the secret is now a valid token ─── │ proposes the session          │
//
// The node keeps nothing between the steps, so any node can serve any of them. The PKCE verifier,
// the state and the nonce are derived from the hash, which only the client knows until the session
// exists. The provider's keys are fetched for each sign-in, so it can rotate them at any time.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <tl/expected.hpp>
#include <variant>

#include "messages/errc.hpp"
#include "messages/schema/access.pb.h"
#include "runtime/base/os/curl.hpp"

namespace blixard::sso {

using http_client = std::function<tl::expected<curl_response, error>(const curl_request&)>;
/// What to tell the client, or the verified user whose session should be created.
using sign_in_outcome = std::variant<pb::SignInPrompt, pb::SessionCreate>;

/// Performs one step, which blocks for as long as `http` does. Errors: unavailable if the provider
/// cannot be reached; permission_denied if it refuses, or if its token is rejected;
/// invalid_argument; invalid_state for a provider that does not fit the settings.
[[nodiscard]] tl::expected<sign_in_outcome, error> sign_in(const pb::Sso& settings,
                                                           const pb::SignIn& request,
                                                           std::int64_t now_ms,
                                                           const http_client& http);

}  // namespace blixard::sso
