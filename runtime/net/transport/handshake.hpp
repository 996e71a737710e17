// The hello message (pb::Hello as a plain struct), and the pure functions that decide whether to
// accept the remote side.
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

using routing::peer_trust;

inline constexpr std::size_t hello_max_bytes = 4 * limits::KiB;

/// The first frame in both directions.
struct hello {
  peer_role role = peer_role::client;
  channel chan = channel::main;
  cluster_id cluster;     // 0 if unknown
  node_id node;           // the sender; 0 for a client
  node_id expected_node;  // the node that the dialler wants to reach; 0 for any
  std::string advertise;
  std::string version;
  bool packs = false;       // the sender accepts compressed bodies
  std::uint32_t level = 0;  // highest feature level that the sender supports (state/core/level.hpp)
  errc refusal = errc::ok;  // in a reply: why the connection is being closed
  std::string refusal_message;
  std::string token;  // from a client: its token's secret (token.hpp)
  std::string second_address = {};
  std::uint32_t cluster_level = 0;  // tells a client whether it may send batches

  friend bool operator==(const hello&, const hello&) = default;
};

/// Encodes a hello as a frame of kind hello and class critical.
[[nodiscard]] frame_ptr encode_hello(const hello& h);
/// Returns the wire bytes of that frame, including its header, for use on a raw stream.
[[nodiscard]] std::string bytes_of_hello(const hello& h);
/// Returns nullopt unless the bytes are a pb::Hello with a known role and channel.
[[nodiscard]] std::optional<hello> decode_hello(std::span<const std::byte> bytes);

struct local_identity {
  node_id self;
  cluster_id cluster;
  std::uint32_t level = 0;  // the cluster's feature level; peers must support it
  /// The clusters that `blixard recover` replaced with this one. Their nodes must stop.
  std::span<const cluster_id> ended = {};
};

/// Validates a dialler's hello on the listening side. Returns the reason for refusing it, if any:
/// - permission_denied: the dialler belongs to another cluster
/// - not_found: the dialler wants a different node
/// - invalid_argument: the dialler is a peer with no ID, or with this node's ID
/// - unsupported: the dialler does not support the cluster's feature level
/// - conflict: the dialler's cluster was replaced (local_identity::ended), so the dialler must stop
[[nodiscard]] std::optional<error> check_dialler(const hello& remote_hello,
                                                 const local_identity& local_node);

/// Returns true if the dialler expects this node to be a member of its cluster, but this node
/// belongs to a different one. That happens when a node loses its data directory and bootstraps a
/// new cluster. Returns false if one cluster was recovered from the other
/// (messages/generation.hpp), which is a deliberate act.
[[nodiscard]] bool expects_us_as_member(const hello& remote_hello,
                                        const local_identity& local_node);

/// Validates the listener's reply on the dialling side. Returns an error if the listener refused
/// the connection or is not the expected node. `conflict` means that our cluster was replaced. It
/// is accepted only from the expected member, and only if the two cluster IDs are related.
[[nodiscard]] std::optional<error> check_listener(const hello& remote_hello,
                                                  const local_identity& local_node,
                                                  node_id expected);

/// Returns true if the hello is from a client with a token secret, which is the only way to connect
/// without a certificate. The authenticator checks the secret (actors/routing/authenticator.hpp).
[[nodiscard]] bool has_token(const hello& remote_hello) noexcept;

/// Checks that a hello matches the certificate it came with, and returns permission_denied if not.
/// A peer needs its own node certificate. A client may also use a node certificate: a node asks to
/// join as a client, and `blixard ctl` on a node's host then needs no other files.
[[nodiscard]] std::optional<error> check_certificate(const hello& remote_hello,
                                                     const certified& by);

/// Returns the error for a peer whose key this node does not recognise. The text makes sense in the
/// logs of both nodes.
[[nodiscard]] error unknown_key_error(node_id self, node_id peer);

struct listener_rejection {
  error why;
  bool is_wrong_identity = false;  // the certificate is the cause, not the hello
};

/// Checks the reply to a dialler's hello. `certificate` is null without TLS. `status` is this
/// node's trust in the listener's key; only the main channel knows it, bulk streams do not.
[[nodiscard]] std::optional<listener_rejection> verify_listener(
    const hello& remote_hello, const local_identity& local_node, node_id expected,
    const certified* certificate, peer_trust status = peer_trust::member);

}  // namespace blixard::net
