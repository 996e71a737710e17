// Opens the outgoing connections (links) to peers, and reconnects when they are lost.
//
// MAIN is dialled as soon as the peer is known, once for each network, and one of those carries the
// frames. BULK is dialled when the first frame is sent on it, and closed when idle. PROBE tests
// paths (dialler_paths.cpp). Each link has at most one attempt in progress.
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
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/net/io/backoff.hpp"
#include "runtime/net/routing/path_meter.hpp"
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
  void set_second_address(node_id id, const address& where);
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
  void on_established(session& s);
  void lost(const session& s);
  void refused(const session& s, const error& why);
  /// Ends the backoff, because the peer has dialled this node.
  void on_peer_dialled_in(node_id id);

  // dialler_paths.cpp
  void tick();
  void on_ping_answered(session& s, const ping_result& r);
  void measure_speed();
  [[nodiscard]] path_report report() const;

  /// Stops dialling. Established links stay open.
  void stop();

 private:
  struct link {
    channel chan = channel::main;
    bool is_second = false;
    session* via = nullptr;  // set from the start of an attempt
    bool waiting = false;    // backing off after a failure
    timer_id retry = {};
    std::uint32_t failures = 0;  // consecutive failed attempts
    std::string refusal = {};    // the refusal last reported
    std::uint64_t refusal_ns = 0;
    std::uint64_t redial_until_ns = 0;  // see transport_config::outage_ms
    std::uint32_t redial_ms = 0;
    [[nodiscard]] bool is_up() const noexcept { return via != nullptr && via->announced(); }
  };
  struct path {
    link main;
    link probe;
    routing::path_meter meter = {};
    path_status measured = {};  // by the probe
    bool is_probed = false;
    /// Set by a timeout, in case that a wrong MTU has caused it, until a probe passes.
    bool has_small_packets = false;
  };
  struct peer {
    node_id id;
    peer_address at;                   // from set_peer and add_address_hint
    std::optional<address> override_;  // from set_override
    bool member = false;
    address second;
    std::array<path, 2> paths{
        {{{channel::main}, {channel::probe}}, {{channel::main, true}, {channel::probe, true}}}};
    link bulk{channel::bulk};
    bool sends_on_second = false;
    routing::network_choice choice;
    [[nodiscard]] const address& where() const noexcept {
      return override_ ? *override_ : at.now();
    }
    [[nodiscard]] path& on(bool is_second) noexcept { return paths[is_second ? 1 : 0]; }
    [[nodiscard]] link& of(channel c, bool is_second) noexcept {
      return c == channel::bulk   ? bulk
             : c == channel::main ? on(is_second).main
                                  : on(is_second).probe;
    }
    [[nodiscard]] const link& sending(channel c) const noexcept {
      return c == channel::bulk ? bulk : paths[sends_on_second ? 1 : 0].main;
    }
    [[nodiscard]] std::array<link*, 5> links() noexcept {
      return {&paths[0].main, &paths[1].main, &bulk, &paths[0].probe, &paths[1].probe};
    }
  };

  [[nodiscard]] bool has_second_path(const peer& p) const {
    return config_.second.valid() && p.second.valid();
  }
  [[nodiscard]] peer_status status_of(const peer& p) const;
  void dial(peer& p, link& l);
  void redial(peer& p, bool is_second);
  void close(peer& p, link& l);
  void retry_later(peer& p, link& l);
  void stop_waiting(peer& p, link& l);
  void report_unreachable(peer& p, const link& l);

  // dialler_paths.cpp
  static void on_links_changed(peer& p);
  void on_outage(peer& p, link& l, const session& s);
  void on_probe_lost(path& way, const session& s);
  void choose_network(peer& p);
  void choose_probes();
  [[nodiscard]] bool fail_all_probes() const;
  void continue_speed_test();

  connection_shared& shared_;
  const transport_config& config_;
  transport_handler& handler_;
  const opener open_;
  jitter random_;
  std::map<node_id, peer> peers_;
  std::size_t ticks_ = 0;
  std::uint64_t next_speed_test_ns_ = 0;
  bool stopped_ = false;
};

}  // namespace blixard::net
