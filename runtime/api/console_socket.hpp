// `vm console` over a WebSocket. The link to the VM is that of the command line
// (runtime/cli/shell/console_link.hpp): it asks for the next piece when the client has taken the
// one before, so a client that never reads costs one piece.
#pragma once

#include <memory>

#include "runtime/api/exchange.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/client/port.hpp"

namespace blixard::api {

/// `accepted`: the answer to the handshake, which is sent once the VM is known to be there.
/// `node` and `client` outlive it.
[[nodiscard]] std::unique_ptr<exchange> make_console_socket(cli::invocation console,
                                                            http_answer accepted,
                                                            client::port& node, client_end& client);

}  // namespace blixard::api
