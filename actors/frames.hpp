// Protobuf messages as frames, and back; the time that commands carry.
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

/// A command that this node proposes: as to_slice, and counted, so that it can be seen that no
/// entry is encoded twice (raft_command_encodes).
[[nodiscard]] slice encode_command(const pb::Command& c, const metrics::counter& encodes);

/// A frame of kind answer that carries only an error.
[[nodiscard]] frame_ptr error_answer(request_id request, const error& e, node_id self);
/// A frame of kind answer with this pb::Answer.
[[nodiscard]] frame_ptr answer_frame(request_id request,
                                     const google::protobuf::MessageLite& answer);

/// For what waits: a body is a slice of the chunk that the socket was read into, and a small one
/// must not keep the whole of it.
[[nodiscard]] frame_ptr with_own_memory(const frame_ptr& f);

}  // namespace blixard::actors
