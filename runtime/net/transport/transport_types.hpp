// What those who use the transport see of it: connections, what comes in, the configuration.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "messages/errc.hpp"
#include "messages/frame.hpp"
#include "messages/ids.hpp"
#include "messages/limits.hpp"
#include "runtime/net/io/address.hpp"
#include "runtime/net/io/byte_stream.hpp"
#include "runtime/net/io/traffic.hpp"
#include "runtime/net/routing/inbound_budget.hpp"
#include "runtime/net/tls/tls_identity.hpp"

namespace blixard::net {

class tls_credentials;

enum class peer_role : std::uint8_t { client = 0, peer = 1 };
enum class channel : std::uint8_t { main = 0, bulk = 1, disk = 2, memory = 3 };
/// Its connections carry no frames: they are handed to other threads (`on_stream`).
[[nodiscard]] constexpr bool is_stream(channel c) noexcept {
  return c == channel::disk || c == channel::memory;
}

/// A connection whose handshake is done. Stays the same for the connection's life.
struct connection_info {
  connection_id id;
  peer_role role = peer_role::client;  // of the other side
  channel chan = channel::main;
  node_id node;           // of the other side; 0 for a client
  bool outgoing = false;  // dialled by this node
  address remote;
  address listens;          // of a peer that has dialled: where it says that it can be reached
  std::uint32_t level = 0;  // of a peer: which rules its program knows
  std::shared_ptr<const proof> shown;  // null: without TLS
};

/// Gets what comes in. All calls on the loop thread. Calling `transport::send*` and `close` from
/// inside is allowed; destroying the transport is not.
class transport_handler {
 public:
  /// All frames of one socket read, at most once per read, in order of arrival. The span is valid
  /// during the call; the frames may be kept. Kind hello never appears.
  virtual void on_frames(const connection_info& from, std::span<const frame_ptr> frames) = 0;
  virtual void on_connected(const connection_info&) {}
  /// After this no frame of the connection comes, and `send` to it returns false.
  virtual void on_disconnected(const connection_info&, close_reason) {}
  /// A peer refused this node's hello (wrong cluster, wrong node), or one of the two the other's
  /// certificate: worth a line in the log. The transport keeps trying, at the slowest back-off, and
  /// tells the same reason once a minute. errc::conflict: this node's cluster has ended, so must
  /// it.
  virtual void on_refused(node_id /*peer*/, const error&) {}
  /// Somebody was not let in, because of TLS: worth a line in the log. Called for a few of them
  /// only; `untold` more since the last call.
  virtual void on_stranger(const address& /*from*/, const error&, std::uint64_t /*untold*/) {}
  /// A peer has dialled for a stream and was greeted: the loop is done with the connection, and
  /// whoever takes it goes on, in a thread of its own (byte_stream::move_to). Dropped: closed.
  virtual void on_stream(const connection_info&, std::unique_ptr<byte_stream>) {}
  /// The streams that this peer has dialled so far count no more (transport::key_replaced).
  virtual void on_streams_void(node_id /*peer*/) {}
  /// The first attempt to reach a peer failed; the transport keeps trying. Not called for a peer
  /// that was reached before: that one was lost.
  virtual void on_unreachable(node_id /*peer*/, const address&) {}

 protected:
  ~transport_handler() = default;
};

/// A client whose socket another part of this process has, as the HTTP server does. To the
/// transport's handler it is a connection like any other. All calls on the loop thread.
class inner_client {
 public:
  virtual ~inner_client() = default;
  virtual void take(frame_ptr answer) = 0;
  /// As transport::takes_answers.
  [[nodiscard]] virtual bool takes_answers() const = 0;
  /// Nothing comes after this.
  virtual void on_closed() = 0;
};

struct transport_config {
  node_id self;
  cluster_id cluster;             // 0: not known yet, see set_cluster
  address bind;                   // port 0: any free one
  std::string advertise;          // told to others in the hello; empty: where it listens
  std::string version;            // of the program, told to others
  std::uint32_t level = 0;        // of the cluster, see set_level
  std::vector<cluster_id> ended;  // see set_ended
  std::uint64_t seed = 1;         // of the back-off's jitter

  std::size_t frame_max_bytes = limits::frame_max_bytes;  // body; longer: connection closed
  std::size_t pack_min_bytes = 64 * limits::KiB;  // compress bodies to peers from there on; 0: none
  std::size_t send_queue_max_bytes = limits::send_queue_max_bytes;  // per connection
  std::size_t send_total_max_bytes = 512 * limits::MiB;             // all queues; clients make room
  std::size_t answers_max_bytes = 64 * limits::MiB;   // of those, class normal; see takes_answers
  std::size_t clients_max = limits::connections_max;  // connections of clients

  std::uint32_t handshake_timeout_ms = 5'000;
  std::uint32_t connect_timeout_ms = 3'000;
  std::uint32_t backoff_min_ms = 20;
  std::uint32_t backoff_max_ms = 1'000;
  std::uint32_t ping_interval_ms = 1'000;
  std::uint32_t ping_timeout_ms = 5'000;  // unanswered that long: closed as unresponsive
  std::uint32_t bulk_idle_ms = 30'000;
  std::uint32_t frame_timeout_ms = 20'000;  // for a client's frame to come, and to be taken

  // What half frames of clients are charged to; outlives the transport. Null: no bound.
  routing::inbound_budget* inbound = nullptr;

  // Mutual TLS on all connections, in and out; null: on none.
  std::shared_ptr<tls_credentials> tls;
};

struct peer_status {
  node_id node;
  address where;  // dialled there (the override where there is one)
  bool connected = false;
  bool silent = false;                // its answer to a ping is overdue
  std::uint32_t rtt_us = 0;           // smoothed; 0: not measured yet
  std::uint64_t queued_bytes = 0;     // both channels
  std::uint32_t level = 0;            // which rules its program knows; while connected
  std::int64_t certificate_ends = 0;  // as proof's; while connected
};

}  // namespace blixard::net
