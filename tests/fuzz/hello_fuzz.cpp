// Fuzzes the hello frame, the first frame from an unknown peer. An accepted frame must survive a
// round trip, and validating it must not crash.
#include "runtime/net/transport/handshake.hpp"

#include <google/protobuf/stubs/logging.h>

#include "tests/fuzz/fuzz.hpp"

namespace blixard::fuzz {

void one(input in) {
  const slice body = whole(in.rest());
  const auto h = net::decode_hello(body.bytes());
  if (!h) return;
  const frame_ptr f = net::encode_hello(*h);
  const auto again = net::decode_hello(f->body().bytes());
  CHECK(again.has_value());
  CHECK(*again == *h);
  const net::local_identity us{node_id{1}, cluster_id{77}};
  (void)net::check_listener(*h, us, node_id{2});
  const auto refused = net::check_dialler(*h, us);
  // An accepted peer has a node id, and it differs from ours.
  if (!refused && h->role == net::peer_role::peer) CHECK(h->node && h->node != us.self);
  // With TLS, a peer is accepted only with its own node certificate, never with a client's.
  const net::certified client{.name = "ops"};
  const net::certified node{.as = net::certified::role::node, .node = node_id{2}};
  if (h->role == net::peer_role::client) return;
  CHECK(net::check_certificate(*h, client).has_value());
  CHECK(net::check_certificate(*h, node).has_value() == (h->node != node.node));
}

std::vector<std::string> examples() {
  // Silence Protobuf's log, because invalid UTF-8 is normal in fuzzing.
  google::protobuf::SetLogHandler(nullptr);
  net::hello h;
  h.role = net::peer_role::peer;
  h.cluster = cluster_id{77};
  h.node = node_id{2};
  h.expected_node = node_id{1};
  h.advertise = "127.0.0.1:7002";
  h.version = "0.1.0";
  const std::string plain{net::encode_hello(h)->body().text()};
  h.refusal = errc::permission_denied;
  h.refusal_message = "no";
  return {plain, std::string{net::encode_hello(h)->body().text()}};
}

}  // namespace blixard::fuzz
