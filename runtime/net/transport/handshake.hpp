// Who is on the other side: pb::Hello without Protobuf in the header, and the rules that accept or
// refuse one. Pure functions.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>

#include "messages/buffer.hpp"
#include "messages/errc.hpp"
#include "messages/frame.hpp"
#include "messages/ids.hpp"
#include "runtime/net/routing/peer_keys.hpp"
#include "runtime/net/tls/tls_identity.hpp"
#include "runtime/net/transport/transport_types.hpp"

namespace blixard::net {

using routing::peer_standing;

inline constexpr std::size_t hello_max_bytes = 4 * limits::KiB;

/// The first frame in both directions.
struct hello {
  peer_role role = peer_role::client;
  channel chan = channel::main;
  cluster_id cluster;     // 0: not known
  node_id node;           // of the sender; 0 for a client
  node_id expected_node;  // whom the dialler means; 0: anyone
  std::string advertise;
  std::string version;
  bool packs = false;       // understands frames with compressed bodies
  std::uint32_t level = 0;  // which rules the program knows (runtime/state/core/level.hpp)
  errc refusal = errc::ok;  // in an answer: why the connection is closed now
  std::string refusal_message;
  std::string token;  // of a client: the secret of its word (token.hpp)

  friend bool operator==(const hello&, const hello&) = default;
};

/// A frame of kind hello, class critical.
[[nodiscard]] frame_ptr encode_hello(const hello& h);
/// The same with its header, for a stream that has no frames.
[[nodiscard]] std::string bytes_of_hello(const hello& h);
/// Nothing if the bytes are not a pb::Hello with values this version knows.
[[nodiscard]] std::optional<hello> decode_hello(std::span<const std::byte> bytes);

struct local_identity {
  node_id self;
  cluster_id cluster;
  std::uint32_t level = 0;  // the cluster's: no peer may know less
  /// Clusters that must not go on: `blixard recover` made this one of what was left of them.
  std::span<const cluster_id> ended = {};
};

/// The listener's side: why this dialler is not let in, or nothing.
/// permission_denied: another cluster; not_found: it means another node; invalid_argument: a peer
/// without an id, or with ours; unsupported: its program is too old for the cluster; conflict: its
/// cluster has ended (local_identity::ended), and so must it.
[[nodiscard]] std::optional<error> judge_dialler(const hello& theirs, const local_identity& us);

/// Whether the dialler takes this node for a member of its own cluster, and we are of another one:
/// as where a node has lost its data directory and made a cluster anew. Not where one was made of
/// the other (messages/generation.hpp): then a person has chosen.
[[nodiscard]] bool misses_us(const hello& theirs, const local_identity& us);

/// The dialler's side: why the one that answered is not the one that was meant, or nothing.
/// conflict: our cluster has ended. Believed only from the very member that was meant, and of a
/// cluster whose id is of the same line.
[[nodiscard]] std::optional<error> judge_listener(const hello& theirs, const local_identity& us,
                                                  node_id meant);

/// Whether it is a client with the secret of a word: nobody else gets in without a certificate.
/// What the secret is worth is the door's to say (actors/routing/authenticator.hpp).
[[nodiscard]] bool has_token(const hello& theirs) noexcept;

/// Either side, with TLS: why a hello does not go with the certificate that it came with, or
/// nothing. A node speaks as itself only; a client never as a node; a node also as a client (it
/// asks for admission before it is a member, and `blixard ctl` on its host needs no other files).
/// permission_denied.
[[nodiscard]] std::optional<error> judge_certificate(const hello& theirs, const certified& by);

/// The error for a peer whose key this node does not know. Both nodes may read it.
[[nodiscard]] error unknown_key_error(node_id self, node_id peer);

struct listener_rejection {
  error why;
  bool is_wrong_identity = false;  // the certificate is the cause, not the hello
};

/// All checks that a dialler makes on the answer to its hello, on every channel. `certificate` is
/// null without TLS. `status` is what this node knows about the listener's key.
[[nodiscard]] std::optional<listener_rejection> verify_listener(
    const hello& theirs, const local_identity& us, node_id meant, const certified* certificate,
    peer_standing status = peer_standing::member);

}  // namespace blixard::net
