// Single sign-on for the web UI (runtime/sso/sign_in.hpp):
//
//   POST /v1/sign-in {"step": "probe"}                    fails unless single sign-on is set up
//                    {"step": "begin"}                    returns a session and the provider's URL
//                    {"step": "finish", "code", "state"}  makes that session valid
//
// The provider redirects to the web UI, whose script sends the last request. So the session
// (caller.hpp), which other sites cannot make a browser send, also ties the steps together.
#pragma once

#include <memory>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/http.hpp"
#include "runtime/api/service.hpp"
#include "runtime/api/transport/exchange.hpp"

namespace blixard::api {

[[nodiscard]] tl::expected<std::unique_ptr<exchange>, error> make_sign_in(
    const http_request& request, std::string_view body, net::proof credentials,
    const service::port_fn& node, client_end& client);

}  // namespace blixard::api
