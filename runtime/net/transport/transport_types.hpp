// The types that users of the transport need: connection info, the handler interface and the
// configuration.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "messages/errc.hpp"
#include "messages/frame.hpp"
#include "messages/ids.hpp"
#include "messages/limits.hpp"
#include "messages/paths.hpp"
#include "runtime/net/io/address.hpp"
#include "runtime/net/io/byte_stream.hpp"
#include "runtime/net/io/traffic.hpp"
#include "runtime/net/routing/inbound_budget.hpp"
#include "runtime/net/tls/tls_identity.hpp"

namespace blixard::net {

class tls_credentials;

enum class peer_role : std::uint8_t { client = 0, peer = 1 };
enum class channel : std::uint8_t { main = 0, bulk = 1, disk = 2, memory = 3, probe = 4 };
/// Returns true for channels that carry raw bytes instead of frames. Their connections are handed
/// to other threads (`on_stream`).
[[nodiscard]] constexpr bool is_stream(channel c) noexcept {
  return c == channel::disk || c == channel::memory;
}

/// Describes a connection whose handshake is complete. Does not change while the connection is
/// open.
struct connection_info {
  connection_id id;
  peer_role role = peer_role::client;  // the remote side's role
  channel chan = channel::main;
  node_id node;           // the remote node; 0 for a client
  bool outgoing = false;  // dialled by this node
  address remote;
  address listens;                           // the address that a dialling peer advertised
  std::uint32_t level = 0;                   // highest feature level that the peer supports
  std::shared_ptr<const proof> credentials;  // the remote side's credentials; null without TLS
  address second = {};     // the second address that the peer advertised, if it has one
  bool is_second = false;  // it was dialled at that address
};

/// Receives the transport's events, always on the loop thread. A handler may call
/// `transport::send*` and `close`, but must not destroy the transport.
class transport_handler {
 public:
  /// Delivers the frames of one socket read, in order of arrival. The span is valid only during the
  /// call, but the frames may be kept. Hello frames are never delivered.
  virtual void on_frames(const connection_info& from, std::span<const frame_ptr> frames) = 0;
  virtual void on_connected(const connection_info&) {}
  /// After this call, the connection delivers no more frames and `send` to it returns false.
  virtual void on_disconnected(const connection_info&, close_reason) {}
  /// Reports, for the log, that an outgoing connection was refused: wrong cluster, wrong node, or a
  /// certificate rejected by either side. The transport keeps retrying at the longest backoff, and
  /// repeats the same reason once a minute. errc::conflict means that this node's cluster has been
  /// replaced and the node must stop.
  virtual void on_refused(node_id /*peer*/, const error&) {}
  /// Reports, for the log, that an incoming connection was refused because of TLS. Rate-limited:
  /// `suppressed` is the number of refusals skipped since the last call.
  virtual void on_incoming_refused(const address& /*from*/, const error&,
                                   std::uint64_t /*suppressed*/) {}
  /// Hands over an incoming stream connection after its handshake. The loop no longer watches it;
  /// the handler continues on another thread (byte_stream::move_to). Destroying the stream closes
  /// it.
  virtual void on_stream(const connection_info&, std::unique_ptr<byte_stream>) {}
  /// Reports that the peer's existing streams must be closed (transport::key_replaced).
  virtual void on_streams_revoked(node_id /*peer*/) {}
  /// Reports that the first attempt to reach a peer failed; the transport keeps trying. Not called
  /// when an established connection is lost.
  virtual void on_unreachable(node_id /*peer*/, const address&) {}

 protected:
  ~transport_handler() = default;
};

/// A client whose socket belongs to another component of this process, such as the HTTP server. The
/// transport's handler sees it as an ordinary connection. All calls are on the loop thread.
class in_process_client {
 public:
  virtual ~in_process_client() = default;
  virtual void take(frame_ptr answer) = 0;
  /// Returns true if the client can accept more answers.
  [[nodiscard]] virtual bool accepts_answers() const = 0;
  /// The last call that the client receives.
  virtual void on_closed() = 0;
};

struct transport_config {
  node_id self;
  cluster_id cluster;             // 0 until known; see set_cluster
  address bind;                   // port 0 means any free port
  std::string advertise;          // sent in the hello; defaults to the listen address
  std::string version;            // program version, sent in the hello
  std::uint32_t level = 0;        // the cluster's feature level; see set_level
  std::vector<cluster_id> ended;  // clusters that this one has replaced; see set_ended
  std::uint64_t seed = 1;         // for the backoff jitter

  /// A frame with a larger body closes the connection.
  std::size_t frame_max_bytes = limits::frame_max_bytes;
  /// Bodies of at least this size are compressed for peers; 0 disables compression.
  std::size_t pack_min_bytes = 64 * limits::KiB;
  std::size_t send_queue_max_bytes = limits::send_queue_max_bytes;  // per connection
  /// Limit for all send queues together, enforced by closing clients.
  std::size_t send_total_max_bytes = 512 * limits::MiB;
  /// Limit for class normal in all send queues; see transport::accepts_answers.
  std::size_t answers_max_bytes = 64 * limits::MiB;
  std::size_t clients_max = limits::connections_max;  // client connections

  std::uint32_t handshake_timeout_ms = 5'000;
  std::uint32_t connect_timeout_ms = 3'000;
  std::uint32_t backoff_min_ms = 20;
  std::uint32_t backoff_max_ms = 1'000;
  std::uint32_t ping_interval_ms = 1'000;
  std::uint32_t ping_timeout_ms = 5'000;  // an unanswered ping closes the connection after this
  /// After an outage of some seconds, TCP's backoff would keep a connection silent for as long
  /// again, and leases would expire. So a peer's main connection is closed once its host has
  /// acknowledged nothing for `outage_ms`. For `redial_for_ms`, a new attempt then starts every
  /// `redial_ms` plus a few round trips.
  std::uint32_t outage_ms = 2'000;
  std::uint32_t redial_for_ms = 5'000;
  std::uint32_t redial_ms = 200;
  std::uint32_t bulk_idle_ms = 30'000;
  std::uint32_t frame_timeout_ms = 20'000;  // to receive or send one frame of a client

  // The budget for clients' partial frames. Must outlive the transport; null means unlimited.
  routing::inbound_budget* inbound = nullptr;

  // Credentials for mutual TLS on all connections; null disables TLS.
  std::shared_ptr<tls_credentials> tls;

  address second = {};  // this node's address on the second network, if it has one
  bool probes = false;  // whether paths are tested with full-size pings
  std::uint32_t probe_timeout_ms = 2'500;
};

struct path_status {
  path_verdict verdict = path_verdict::unreachable;
  std::uint32_t rtt_us = 0;
  std::uint32_t loss_permille = 0;
  std::uint32_t packet_bytes = 0;      // of the last probe, if it has passed
  std::uint64_t bytes_per_second = 0;  // 0 until it is measured
  bool is_measuring = false;
};

struct peer_status {
  node_id node;
  bool connected = false;
  bool silent = false;                // a ping reply is overdue
  std::uint32_t rtt_us = 0;           // smoothed; 0 until measured
  address where;                      // the first address being dialled (the override, if any)
  std::uint64_t queued_bytes = 0;     // both channels
  std::uint32_t level = 0;            // highest supported feature level; set while connected
  std::int64_t certificate_ends = 0;  // certificate expiry (Unix seconds); set while connected
  address second = {};
  bool has_second_path = false;  // both nodes have a second address
  bool uses_second = false;      // for disks and migrations
  std::array<path_status, 2> paths = {};
};

}  // namespace blixard::net
