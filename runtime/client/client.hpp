// The native protocol client: a few connections, many requests in flight, one thread.
//
// Each lane is one connection: TCP, an exchange of hellos, then pipelined frames. Answers arrive in
// any order and are matched by request ID. The frames of one turn are gathered into one write. Its
// plain puts share one frame, and so do its gets (batcher.hpp). Callers do not see that.
//
// Unreachable nodes: if a connection is refused, times out, is rejected in the hello or is lost,
// the lane moves to the next address. Each address is tried once per round. A request moves with
// the lane only if none of its bytes was written; otherwise its outcome is unknown and it fails
// with errc::connection_lost. A command is never sent twice, unless a node that is stopping has
// refused it; it then goes to the next address. If a whole round fails, the waiting requests fail
// with errc::unavailable, which guarantees that they were not sent. If an address timed out instead
// of refusing, another round starts with a longer timeout, as long as a request has time left.
//
// Hung nodes: a node may hang with its connections open. It counts as hung if it has outstanding
// requests and is silent for a second, even after a ping, or if a request times out and nothing has
// arrived on its connection since it was sent. New requests then go to the next address, and return
// to the hung node only if no other is reachable. The old connection stays open for its outstanding
// requests, and the next node is asked who the leader is. If the leader is not the hung node,
// outstanding commands fail with errc::leadership_lost and linearizable reads are resent. Local
// requests keep waiting until they are answered or time out. None of this applies with a single
// address.
//
// Leader shortcut: a follower forwards commands and linearizable reads, and its answer names the
// leader. Later requests of those kinds use a lane that is connected to the leader, if there is
// one, which saves a hop; idle lanes connect for that purpose. Local requests, and requests that
// would overload the leader's connection, stay on their own lane.
//
// With TLS, the remote side must present a node certificate, of any node. A rejection by either
// side is reported as errc::unauthenticated, with a hint.
//
// Not thread-safe: one thread submits and processes.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "messages/limits.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/client/port.hpp"

namespace blixard::net {
class tls_credentials;
}

namespace blixard::client {

/// The identity in a node's hello. With TLS, its certificate confirms the node ID.
struct greeting {
  node_id node;        // 0 if no hello has been received
  cluster_id cluster;  // 0 if the node has no cluster yet, or did not send the ID
  /// Fingerprint of the issuing CA, as in token::authority; empty without TLS.
  std::string authority;
};

struct options {
  std::vector<endpoint> addresses;          // at least one
  std::size_t lanes = 1;                    // connections; lane i starts at address i mod n
  std::uint32_t connect_timeout_ms = 1000;  // per address, up to the node's hello; first round
  std::size_t max_frame_bytes = limits::frame_max_bytes;
  cluster_id cluster;                         // accept only nodes of this cluster; 0 for any
  std::shared_ptr<net::tls_credentials> tls;  // null disables TLS
  std::string token;  // a token's secret; if empty, the certificate identifies the client
  /// With `tls`: if a node on a loopback address does not use TLS, connect to it without TLS and
  /// without `token`.
  bool plain_on_loopback = false;
  /// Called for each node that accepts this client.
  std::function<void(const greeting&)> on_greeting;
  std::string hint_if_tls;        // error hint for when `tls` is null but the node requires TLS
  std::string hint_if_unreached;  // error hint if no node is reachable; empty for the default
};

/// The failure reason for an address that timed out, which leaves open whether a node is there.
inline constexpr const char* no_answer = "no answer in time";

class client final : public port {
 public:
  explicit client(options how);
  ~client() override;
  client(const client&) = delete;
  client& operator=(const client&) = delete;

  /// Submits on lane 0.
  call_id submit(const request& r, reply_fn done) override;
  /// Submits on the given lane, modulo the number of lanes.
  call_id submit(const request& r, std::size_t lane, reply_fn done);
  void cancel(call_id id) override;
  [[nodiscard]] int wait_fd() const override;
  [[nodiscard]] int wait_ms() const override;
  void process() override;
  [[nodiscard]] bool has_credentials() const override { return has_credentials_; }
  /// Waits up to `timeout_ms` (-1 for no limit) for events, and processes them.
  void poll(int timeout_ms);

  /// Returns the number of unanswered requests.
  [[nodiscard]] std::size_t outstanding() const noexcept;
  /// Returns the node that lane 0 is connected to, or 0 if it is not connected.
  [[nodiscard]] node_id connected_node() const noexcept;
  /// Returns the last hello on lane 0, even one that refused this client, for example because the
  /// node has too many connections.
  [[nodiscard]] greeting last_greeting() const noexcept;

 private:
  class impl;
  const bool has_credentials_;
  std::unique_ptr<impl> impl_;
};

}  // namespace blixard::client
