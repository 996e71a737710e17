// The links to the peers: dialled, and dialled again when they are lost.
//
// A peer has two. MAIN is dialled as soon as the peer is known, BULK by the first frame for it;
// BULK is closed when it was idle. One attempt at a time per link.
//
// After a loss or a failure a link waits: 20 ms, doubled up to 1 s, half of it jitter. It does not
// wait any longer once the peer itself has dialled this node: it is back.
//
// The loop's thread only.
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
  /// Makes a session of a socket that is being connected.
  using opener = std::function<session&(const connection_info&, unique_fd)>;

  dialler(connection_shared& shared, const transport_config& config, transport_handler& handler,
          opener open);

  /// See transport.hpp.
  void set_peer(node_id id, const address& where);
  void hear_of(node_id id, const address& where);
  void remove_peer(node_id id);
  void set_override(node_id id, const address& where);
  [[nodiscard]] std::optional<peer_status> status(node_id id) const;
  [[nodiscard]] std::vector<peer_status> peers() const;

  /// set_peer was called for it, and remove_peer was not.
  [[nodiscard]] bool is_member(node_id id) const;
  /// The session that takes frames for a peer, perhaps one that is being connected; null: none.
  [[nodiscard]] const session* find(node_id id, channel c) const;
  /// The same, and a link that is neither there nor waiting is dialled for it.
  [[nodiscard]] session* reach(node_id id, channel c);

  /// Of a session that was dialled: its handshake is done; it was closed; it was refused, or the
  /// peer was. The handler hears the same reason again after a while only.
  void came_up(const session& s);
  void lost(const session& s);
  void refused(const session& s, const error& why);
  /// The peer has dialled this node.
  void is_back(node_id id);

  /// Dials no more. The links that are up stay.
  void stop();

 private:
  struct link {
    session* via = nullptr;  // from the first attempt on
    bool waiting = false;    // the last attempt failed, and the back-off is not over
    timer_id retry;
    std::uint32_t failures = 0;  // attempts in a row
    std::string refusal;         // as it was told last
    std::uint64_t refusal_ns = 0;
  };
  struct peer {
    node_id id;
    peer_address at;                   // from set_peer and hear_of
    std::optional<address> override_;  // from set_override
    bool member = false;
    std::array<link, 2> links;  // by channel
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
  void hang_up(peer& p);
  void retry_later(peer& p, channel c);
  void stop_waiting(peer& p, channel c);
  void not_there(peer& p, channel c);

  connection_shared& shared_;
  const transport_config& config_;
  transport_handler& handler_;
  const opener open_;
  jitter random_;
  std::unordered_map<node_id, peer> peers_;
  bool stopped_ = false;
};

}  // namespace blixard::net
