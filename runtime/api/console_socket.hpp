// `vm console` over a WebSocket. It uses the same link to the VM as the command line
// (runtime/cli/shell/console_link.hpp). The next chunk of output is requested only after the client
// has read the previous one, so a client that never reads costs one chunk of memory.
#pragma once

#include <memory>

#include "runtime/api/transport/exchange.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/client/port.hpp"

namespace blixard::api {

/// `accepted` is the handshake response, which is sent once the VM has been found. `node` and
/// `client` must outlive the exchange.
[[nodiscard]] std::unique_ptr<exchange> make_console_socket(cli::invocation console,
                                                            http_answer accepted,
                                                            client::port& node, client_end& client);

}  // namespace blixard::api
