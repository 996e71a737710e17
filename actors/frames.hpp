// Helpers that encode Protobuf commands and answers as frames.
#pragma once

#include "messages/errc.hpp"
#include "messages/frame.hpp"
#include "messages/proto.hpp"
#include "runtime/base/os/unix_time.hpp"

namespace blixard::pb {
class Command;
}

namespace blixard::metrics {
class counter;
}

namespace blixard::actors {

/// Encodes a command that this node proposes, like to_slice(), and counts it in `encodes` (the
/// metric raft_command_encodes). The count shows that no entry is encoded twice.
[[nodiscard]] slice encode_command(const pb::Command& c, const metrics::counter& encodes);

/// Returns an answer frame that carries only an error.
[[nodiscard]] frame_ptr error_answer(request_id request, const error& e, node_id self);
/// Returns an answer frame that carries `answer`, a pb::Answer.
[[nodiscard]] frame_ptr answer_frame(request_id request,
                                     const google::protobuf::MessageLite& answer);

/// Prepares a frame for waiting in a queue. A frame's body is a slice of the socket's read buffer,
/// so a small body is copied to avoid keeping the whole buffer alive.
[[nodiscard]] frame_ptr with_own_memory(const frame_ptr& f);

}  // namespace blixard::actors
