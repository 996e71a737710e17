// A VM's screen over a WebSocket. Binary frames carry the VNC byte stream, as noVNC expects. It
// uses the same link to the VM as the command line (runtime/cli/shell/screen_link.hpp), so a client
// that never reads costs one chunk of memory.
#pragma once

#include <memory>

#include "messages/schema/screens.pb.h"
#include "runtime/api/transport/exchange.hpp"
#include "runtime/client/port.hpp"

namespace blixard::api {

/// `accepted` is the handshake response, which is sent once the VM's node has accepted the viewer.
/// `node` and `client` must outlive the exchange.
[[nodiscard]] std::unique_ptr<exchange> make_screen_socket(pb::ScreenCall vm, http_answer accepted,
                                                           client::port& node, client_end& client);

}  // namespace blixard::api
