// Opens the outgoing connections (links) to peers, and reconnects when they are lost.
//
// Each peer has two links. MAIN is dialled as soon as the peer is known. BULK is dialled when the
// first frame is sent on it, and closed when idle. Each link has at most one attempt in progress.
//
// After a loss or a failed attempt, a link backs off for 20 ms, doubling up to 1 s; half of the
// delay is jitter. The backoff ends early if the peer dials this node, which shows that it is up
// again.
//
// Loop thread only.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/net/io/backoff.hpp"
#include "runtime/net/transport/peer_address.hpp"
#include "runtime/net/transport/session.hpp"

namespace blixard::net {

class dialler {
 public:
  /// Creates a session for a socket whose connect is in progress.
  using opener = std::function<session&(const connection_info&, unique_fd)>;

  dialler(connection_shared& shared, const transport_config& config, transport_handler& handler,
          opener open);

  /// The transport's functions for peer addresses delegate to these (transport.hpp).
  void set_peer(node_id id, const address& where);
  void add_address_hint(node_id id, const address& where);
  void remove_peer(node_id id);
  void set_override(node_id id, const address& where);
  [[nodiscard]] std::optional<peer_status> status(node_id id) const;
  [[nodiscard]] std::vector<peer_status> peers() const;
  [[nodiscard]] std::size_t peer_count() const noexcept { return peers_.size(); }

  /// Returns true between set_peer and remove_peer.
  [[nodiscard]] bool is_member(node_id id) const;
  /// Returns the session for sending to a peer, which may still be connecting, or null if there is
  /// none.
  [[nodiscard]] const session* find(node_id id, channel c) const;
  /// Like find(), but first dials the link if it has no session and is not backing off.
  [[nodiscard]] session* reach(node_id id, channel c);

  /// Events of an outgoing session: the handshake completed, the session closed, or one side
  /// refused the other. The same refusal is reported to the handler at most once a minute.
  void on_established(const session& s);
  void lost(const session& s);
  void refused(const session& s, const error& why);
  /// Ends the backoff, because the peer has dialled this node.
  void on_peer_dialled_in(node_id id);

  /// Stops dialling. Established links stay open.
  void stop();

 private:
  struct link {
    session* via = nullptr;  // set from the start of an attempt
    bool waiting = false;    // backing off after a failure
    timer_id retry;
    std::uint32_t failures = 0;  // consecutive failed attempts
    std::string refusal;         // the refusal last reported
    std::uint64_t refusal_ns = 0;
    std::uint64_t redial_until_ns = 0;  // see transport_config::outage_ms
    std::uint32_t redial_ms = 0;
  };
  struct peer {
    node_id id;
    peer_address at;                   // from set_peer and add_address_hint
    std::optional<address> override_;  // from set_override
    bool member = false;
    std::array<link, 2> links;  // indexed by channel
    [[nodiscard]] const address& where() const noexcept {
      return override_ ? *override_ : at.now();
    }
    [[nodiscard]] link& of(channel c) noexcept { return links[static_cast<std::size_t>(c)]; }
    [[nodiscard]] const link& of(channel c) const noexcept {
      return links[static_cast<std::size_t>(c)];
    }
  };

  [[nodiscard]] static bool is_up(const peer& p);
  [[nodiscard]] peer_status status_of(const peer& p) const;
  void dial(peer& p, channel c);
  void redial(peer& p);
  void close_links(peer& p);
  void retry_later(peer& p, channel c);
  void stop_waiting(peer& p, channel c);
  void report_unreachable(peer& p, channel c);

  connection_shared& shared_;
  const transport_config& config_;
  transport_handler& handler_;
  const opener open_;
  jitter random_;
  std::unordered_map<node_id, peer> peers_;
  bool stopped_ = false;
};

}  // namespace blixard::net
