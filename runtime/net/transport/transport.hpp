// The transport: owns the listener, the incoming connections and the outgoing connections to peers.
//
//   node 1                                     node 2
//   dialled MAIN  ───── frames 1 -> 2 ─────►   accepted
//   dialled BULK  ───── (on demand) ───────►   accepted
//   accepted      ◄──── frames 2 -> 1 ──────   dialled MAIN
//   accepted      ◄───► requests, answers      client
//
// Each node sends on the connections that it dialled and reads from those that it accepted, so two
// nodes never have to agree on which connection to keep. Every connection still works in both
// directions. A node can therefore answer a peer that it cannot dial, for example one that joined
// or changed its address while this node was offline.
//
// Handshake: the dialler sends a pb::Hello. The listener replies with its own hello, or with one
// that carries an error and then closes. Both sides check the cluster ID (if both have one) and the
// node IDs (handshake.hpp). Frames may be queued before the handshake completes.
//
// The work is split between session.hpp (one connection and its handshake), dialler.hpp (links to
// peers) and connection_limiter.hpp (limits on connections and queues).
//
// Delivery is at most once. Frames stay in order within one class on one connection, but not across
// classes. A frame that `send` accepted may still be lost with its connection. A regular ping
// measures the round-trip time and detects peers that disappeared without closing.
//
// Unless stated otherwise, call only on the loop thread, or from a single thread while the loop is
// not running.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <tl/expected.hpp>
#include <unordered_map>
#include <vector>

#include "runtime/net/io/loop.hpp"
#include "runtime/net/routing/buffer_pool.hpp"
#include "runtime/net/tls/tls_stream.hpp"
#include "runtime/net/transport/connection_limiter.hpp"
#include "runtime/net/transport/dialler.hpp"
#include "runtime/net/transport/session.hpp"
#include "runtime/net/transport/transport_types.hpp"

namespace blixard::net {

class transport final : io_handler, turn_hook, session_owner {
 public:
  /// `l`, `pool` and `handler` must outlive the transport, and only the loop thread may use the
  /// pool. Opens no socket.
  transport(loop& l, routing::buffer_pool& pool, transport_handler& handler,
            transport_config config);
  /// Closes all connections abruptly. Call `shutdown` first to close them cleanly.
  ~transport();
  transport(const transport&) = delete;
  transport& operator=(const transport&) = delete;

  /// Binds and listens, and returns the address with the actual port. Fails with `unavailable`,
  /// naming the address and the reason (in use, not local, not permitted). Of two addresses, the
  /// host needs only one: some systems remove an address while its link is down.
  [[nodiscard]] tl::expected<address, error> listen();

  /// Sets the cluster ID once a handshake or bootstrap has provided it. Existing connections stay
  /// open.
  void set_cluster(cluster_id id) { config_.cluster = id; }
  /// Sets the cluster's feature level (runtime/state/core/level.hpp). Peers that do not support it
  /// are disconnected and refused from then on.
  void set_level(std::uint32_t level);
  /// Sets the clusters that this one has replaced. Their members are refused with `conflict`, which
  /// makes them stop (handshake.hpp).
  void set_ended(std::vector<cluster_id> clusters) { config_.ended = std::move(clusters); }

  /// With TLS, this callback is consulted in every handshake with a peer, incoming or outgoing. An
  /// unknown peer is refused, and only a member's `conflict` can stop this node. Without a
  /// callback, every peer counts as a member.
  using peer_check = std::function<routing::peer_trust(node_id, const std::string& key)>;
  void set_peer_check(peer_check check) { check_peer_ = std::move(check); }
  /// Closes the peer's connections and streams, because they were authenticated with its old key.
  void key_replaced(node_id id);

  /// Adds a peer or changes its address, and dials MAIN. Does nothing for this node's own ID, or if
  /// nothing has changed.
  void set_peer(node_id id, const address& where) { dialler_.set_peer(id, where); }
  /// Adds an alternative address that a member reported or answered at (peer_address.hpp). Ignored
  /// for non-members.
  void add_address_hint(node_id id, const address& where) { dialler_.add_address_hint(id, where); }
  /// Sets a member's address on the second network, until its hello names another one.
  void set_second_address(node_id id, const address& where) {
    dialler_.set_second_address(id, where);
  }
  /// Closes the outgoing connections to the peer. Its dial override is kept.
  void remove_peer(node_id id) { dialler_.remove_peer(id); }
  /// Returns true between set_peer and remove_peer.
  [[nodiscard]] bool is_member(node_id id) const { return dialler_.is_member(id); }
  /// Makes this process dial the peer at `where`, regardless of set_peer (for proxies and NAT).
  void set_dial_override(node_id id, const address& where) { dialler_.set_override(id, where); }

  /// Queues a frame on a connection, usually an answer to a client. Returns false if the connection
  /// is closed or closing, or its queue is full. A client whose queue is full is not reading, so it
  /// is disconnected.
  [[nodiscard]] bool send(connection_id to, frame_ptr f, std::uint64_t supersede_key = 0);

  /// Queues a frame for a peer. Returns false, and counts the frame as dropped, if the node is not
  /// a peer, there is no connection, or the class's queue is full. BULK is dialled on demand and
  /// accepts frames as soon as the attempt starts. A critical frame with a non-zero `supersede_key`
  /// replaces a queued frame with the same key.
  [[nodiscard]] bool send_to(node_id to, channel c, frame_ptr f, std::uint64_t supersede_key = 0);

  /// Returns how many more bytes can be queued for a peer, or 0 if it is not connected. Senders of
  /// bulk data use this for flow control.
  [[nodiscard]] std::size_t free_space(node_id to, channel c, priority cls) const;

  /// Returns true if more answers should be produced for this connection, or for requests that this
  /// peer forwarded. That is the case if its queue is empty, or small compared with what is left of
  /// answers_max_bytes. Slow readers thus cannot fill the queues, however many there are. The
  /// result changes when data is sent, at the end of a turn.
  [[nodiscard]] bool accepts_answers(connection_id to) const;
  [[nodiscard]] bool accepts_answers(node_id to) const;

  /// Opens a connection without a socket, for a client at `remote` that presented the credentials
  /// `credentials`. It stays open until `close`. The caller must limit the number of such
  /// connections.
  [[nodiscard]] connection_id open_in_process(const address& remote,
                                              std::shared_ptr<const proof> credentials,
                                              std::shared_ptr<in_process_client> client);
  /// Delivers a request as if it had been read from that connection. Fails with `unavailable`, in
  /// which case the request was not delivered.
  [[nodiscard]] tl::expected<void, error> receive_in_process(connection_id from,
                                                             const frame_ptr& f);

  void close(connection_id id);

  /// Stops listening and dialling, sends queued frames for at most `linger_ms`, closes all
  /// connections, and then calls `done` on the loop.
  void shutdown(std::uint32_t linger_ms, std::function<void()> done);

  /// Returns true if the MAIN connection to the peer has completed its handshake.
  [[nodiscard]] bool connected(node_id id) const;
  [[nodiscard]] std::optional<connection_info> info(connection_id id) const;
  [[nodiscard]] std::optional<peer_status> status(node_id id) const { return dialler_.status(id); }
  [[nodiscard]] std::vector<peer_status> peers() const { return dialler_.peers(); }
  [[nodiscard]] path_report report_paths() const { return dialler_.report(); }
  /// Measures the paths that are being probed, unless that was done within 10 s.
  void measure_speed() { dialler_.measure_speed(); }

  /// Returns the foreign cluster whose members expect this node to be one of them, or 0. Set only
  /// while this node is the sole member of its own cluster; it then refuses all clients.
  [[nodiscard]] cluster_id expected_by_cluster() const;

  /// Returns the maximum body size that peers accept.
  [[nodiscard]] std::size_t frame_max_bytes() const noexcept { return config_.frame_max_bytes; }

  /// Any thread.
  [[nodiscard]] const transport_counters& counters() const noexcept { return shared_.counters; }

 private:
  // A connection ID combines a serial number and a table index, so lookup is O(1) and IDs are never
  // reused.
  static constexpr unsigned slot_bits = 20;
  static constexpr std::uint64_t slot_mask = (std::uint64_t{1} << slot_bits) - 1;

  // session_owner
  routing::peer_trust trust_of(node_id id, const std::string& key) override {
    return check_peer_ ? check_peer_(id, key) : routing::peer_trust::member;
  }
  bool admit(session& s) override { return limiter_.admit(s); }
  bool may_linger(session& s) override { return limiter_.may_linger(s); }
  void on_expected_by(session& s, cluster_id by) override;
  [[nodiscard]] std::optional<error> client_refusal() const override;
  void on_refused(session& s, const error& why) override;
  void on_ready(session& s) override;
  void on_stream(session& s, std::unique_ptr<byte_stream> stream) override {
    handler_.on_stream(s.info(), std::move(stream));
  }
  void on_frames(session& s, std::span<const frame_ptr> frames) override;
  void on_ping_answered(session& s, const ping_result& r) override {
    dialler_.on_ping_answered(s, r);
  }
  void on_dirty(session& s) override { dirty_.push_back(&s); }
  void on_closed(session& s) override;

  // Listener and loop events.
  void on_io(std::uint32_t events) noexcept override;
  void accept_from(int listener);
  [[nodiscard]] int watch_listeners();
  void unwatch_listeners();
  void pause_accepting();
  void tick();
  void end_of_turn() noexcept override;

  session& open(connection_info about, unique_fd fd);
  [[nodiscard]] session* find(connection_id id) const noexcept;
  template <class F>
  void for_each_session(F&& f);
  void release_closed();
  void finish_shutdown();

  loop& loop_;
  transport_handler& handler_;
  transport_config config_;
  connection_shared shared_;
  dialler dialler_;
  connection_limiter limiter_;
  peer_check check_peer_;
  tls_scratch tls_scratch_;       // empty without TLS
  std::string tls_plain_answer_;  // the reply to a client without TLS
  cluster_id expected_by_;        // the most recent one; see expected_by_cluster()
  std::uint64_t expected_ns_ = 0;
  std::vector<unique_fd> listeners_;
  bool listening_ = false;  // the loop is watching them
  timer_id tick_;
  std::size_t ticks_since_idle_pings_ = 0;
  timer_id resume_accepting_;
  timer_id linger_;
  std::vector<std::unique_ptr<session>> table_;
  std::vector<std::size_t> free_slots_;
  std::uint64_t serial_ = 0;
  struct in_process_connection {
    connection_info about;
    std::shared_ptr<in_process_client> client;
  };
  std::unordered_map<connection_id, in_process_connection> in_process_;
  std::vector<session*> dirty_;   // to be flushed at the end of the turn
  std::vector<session*> closed_;  // to be reported and deleted at the end of the turn
  std::vector<session*> scratch_;
  std::function<void()> stopped_;  // set while shutting down
};

}  // namespace blixard::net
