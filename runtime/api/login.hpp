// Signing in to the web UI with a token, and signing out.
//
//   login:   whoami ─► the cluster stores a new session ─► the browser gets its halves (caller.hpp)
//                 └─ it cannot: this node keeps another one (actors/routing/local_sessions.hpp)
//   logout:  this node ends the session, and tells the cluster ─► the cookie is cleared
#pragma once

#include <memory>
#include <string>

#include "runtime/api/routes.hpp"
#include "runtime/api/transport/exchange.hpp"
#include "runtime/client/port.hpp"

namespace blixard::api {

/// `node` must have the token's credentials. `cookie` is the browser's present one, or empty. The
/// response is that of the route `whoami`.
[[nodiscard]] std::unique_ptr<exchange> make_login(const route& whoami, std::string cookie,
                                                   client::port& node, client_end& client);
/// `node` must have the session's credentials.
[[nodiscard]] std::unique_ptr<exchange> make_logout(client::port& node, client_end& client);
/// Returns the response to a logout that has left no session.
[[nodiscard]] http_answer signed_out_response();

}  // namespace blixard::api
