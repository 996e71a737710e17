// A VM's screen over a WebSocket: binary frames are the bytes of VNC, as noVNC speaks it. The link
// to the VM is that of the command line (runtime/cli/shell/screen_link.hpp): a client that never
// reads costs one piece.
#pragma once

#include <memory>

#include "messages/schema/screens.pb.h"
#include "runtime/api/exchange.hpp"
#include "runtime/client/port.hpp"

namespace blixard::api {

/// `accepted`: the answer to the handshake, which is sent once the VM's node has taken the viewer.
/// `node` and `client` outlive it.
[[nodiscard]] std::unique_ptr<exchange> make_screen_socket(pb::ScreenCall vm, http_answer accepted,
                                                           client::port& node, client_end& client);

}  // namespace blixard::api
