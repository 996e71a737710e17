// The transport: a listener, the connections that came in, and the connections to the peers.
//
//   node 1                                     node 2
//   dialled MAIN  ───── frames 1 -> 2 ─────►   accepted
//   dialled BULK  ───── (on demand) ───────►   accepted
//   accepted      ◄──── frames 2 -> 1 ──────   dialled MAIN
//   accepted      ◄───► requests, answers      client
//
// Each node dials its own connections for what it sends, and reads what came in. So two nodes that
// dial each other never have to agree on which connection is the one. Frames on a dialled
// connection are delivered, too, and one that was accepted takes frames: so a node answers a peer
// that it cannot dial, since that joined or moved while it was away.
//
// Handshake: the dialler sends a pb::Hello, the listener answers with its own, or with one that
// carries an error and closes. Checked: cluster id (where both know one), the node that was meant,
// that the sender is not the receiver. Frames may be queued behind the hello at once.
//
// Its parts: session.hpp (one connection, its handshake), dialler.hpp (links to peers),
// connection_limiter.hpp (who may come, and how much may wait for each).
//
// Delivery: at most once, in order within a class and a connection, never between classes. A frame
// that `send` accepted may be lost with its connection. A ping once a second measures the round
// trip and finds peers that vanished without a word.
//
// Thread: the loop's (or one thread while the loop does not run), except where stated.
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
  /// `l`, `pool` and `handler` must outlive the transport. Nothing is opened yet. The pool must be
  /// used by the loop's thread only.
  transport(loop& l, routing::buffer_pool& pool, transport_handler& handler,
            transport_config config);
  /// Closes everything without a word; `shutdown` first for an orderly end.
  ~transport();
  transport(const transport&) = delete;
  transport& operator=(const transport&) = delete;

  /// Binds and listens. Returns where (with the real port). Errors: unavailable with the address
  /// and the reason (in use, not ours, not permitted).
  [[nodiscard]] tl::expected<address, error> listen();

  /// The id from the first handshake or bootstrap on; connections that were made without it stay.
  void set_cluster(cluster_id id) { config_.cluster = id; }
  /// Peers whose program knows only the rules of lower levels are not let in from here on, and
  /// those that are connected are cut off (runtime/state/core/level.hpp).
  void set_level(std::uint32_t level);
  /// Members of these clusters are told that they must end (handshake.hpp).
  void set_ended(std::vector<cluster_id> clusters) { config_.ended = std::move(clusters); }

  /// With TLS: asked at each handshake with a peer, in and out. A stranger gets no connection, and
  /// only a member's word ends this node. Until this is called all are members.
  using peer_judge = std::function<routing::peer_standing(node_id, const std::string& key)>;
  void judge_peers_by(peer_judge judge) { judge_ = std::move(judge); }
  /// Ends that peer's connections and streams: they were let in with a key that counts no more.
  void key_replaced(node_id id);

  /// Adds a peer or changes its address; dials MAIN. Nothing happens for the node itself or where
  /// nothing changed.
  void set_peer(node_id id, const address& where) { dialler_.set_peer(id, where); }
  /// It may be there, too: it said so, or answered there (peer_address.hpp). Nothing for others.
  void hear_of(node_id id, const address& where) { dialler_.hear_of(id, where); }
  /// Closes the connections to it. An override for it stays.
  void remove_peer(node_id id) { dialler_.remove_peer(id); }
  /// set_peer was called for it, and remove_peer was not.
  [[nodiscard]] bool is_member(node_id id) const { return dialler_.is_member(id); }
  /// Where this process dials that peer, whatever set_peer says (proxies, NAT).
  void set_dial_override(node_id id, const address& where) { dialler_.set_override(id, where); }

  /// Queues a frame on a connection (an answer to a client; also valid for a peer's). False: gone,
  /// closing or its queue is full (a client that is full is closed, because it does not read).
  [[nodiscard]] bool send(connection_id to, frame_ptr f, std::uint64_t supersede_key = 0);

  /// Queues a frame for a peer. False, and counted as dropped: not a peer, not connected (BULK is
  /// then being dialled where possible and takes frames as soon as the attempt has begun), or the
  /// class's queue is full. `supersede_key` != 0 on a critical frame replaces a waiting one with
  /// the same key to the same peer.
  [[nodiscard]] bool send_to(node_id to, channel c, frame_ptr f, std::uint64_t supersede_key = 0);

  /// Room in the queue towards a peer, in bytes: what a sender of bulk data may still hand over.
  /// 0 when not connected.
  [[nodiscard]] std::size_t room(node_id to, channel c, priority cls) const;

  /// Whether more answers should be made for this connection, or for what this peer passed on:
  /// what waits for it is little beside what all answers together may still take
  /// (answers_max_bytes). So no reader fills the queues, however many there are, and one that has
  /// nothing waiting is served until they are full. It changes when something is sent: at the end
  /// of a turn.
  [[nodiscard]] bool takes_answers(connection_id to) const;
  [[nodiscard]] bool takes_answers(node_id to) const;

  /// A connection without a socket, for a client at `remote` that has shown that. Who calls this
  /// bounds their number. It lasts until `close`.
  [[nodiscard]] connection_id open_inner(const address& remote, std::shared_ptr<const proof> shown,
                                         std::shared_ptr<inner_client> client);
  /// As if that request had been read from it. Errors: unavailable, and nobody has seen it.
  [[nodiscard]] tl::expected<void, error> receive_inner(connection_id from, const frame_ptr& f);

  void close(connection_id id);

  /// Stops listening and dialling, sends what is queued for at most `linger_ms`, closes, then calls
  /// `done` (on the loop).
  void shutdown(std::uint32_t linger_ms, std::function<void()> done);

  /// True when frames for the peer's MAIN channel leave at once.
  [[nodiscard]] bool connected(node_id id) const;
  [[nodiscard]] std::optional<connection_info> info(connection_id id) const;
  [[nodiscard]] std::optional<peer_status> status(node_id id) const { return dialler_.status(id); }
  [[nodiscard]] std::vector<peer_status> peers() const { return dialler_.peers(); }

  /// The cluster whose members look for this node as one of theirs, while it is the only member of
  /// its own: then it serves no clients. 0: there is none.
  [[nodiscard]] cluster_id missed_by() const;

  /// Of a body, as peers take it.
  [[nodiscard]] std::size_t frame_max_bytes() const noexcept { return config_.frame_max_bytes; }

  /// Any thread.
  [[nodiscard]] const transport_counters& counters() const noexcept { return shared_.counters; }

 private:
  // A connection id is a serial number and the place in the table: found in O(1), never reused.
  static constexpr unsigned place_bits = 20;
  static constexpr std::uint64_t place_mask = (std::uint64_t{1} << place_bits) - 1;

  // What sessions tell and ask.
  routing::peer_standing standing_of(node_id id, const std::string& key) override {
    return judge_ ? judge_(id, key) : routing::peer_standing::member;
  }
  bool let_in(session& s) override { return limiter_.let_in(s); }
  bool may_wait_until_told(session& s) override { return limiter_.may_wait_until_told(s); }
  void on_missed(session& s, cluster_id by) override;
  [[nodiscard]] std::optional<error> why_no_clients() const override;
  void on_refused(session& s, const error& why) override;
  void on_ready(session& s) override;
  void on_stream(session& s, std::unique_ptr<byte_stream> stream) override {
    handler_.on_stream(s.info(), std::move(stream));
  }
  void on_frames(session& s, std::span<const frame_ptr> frames) override;
  void on_dirty(session& s) override { dirty_.push_back(&s); }
  void on_closed(session& s) override;

  // The listener and the loop.
  void on_io(std::uint32_t events) noexcept override;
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
  peer_judge judge_;
  tls_scratch tls_scratch_;       // empty without TLS
  std::string tls_plain_answer_;  // to one that speaks without TLS
  cluster_id missed_by_;          // last, see missed_by()
  std::uint64_t missed_ns_ = 0;
  unique_fd listener_;
  bool listening_ = false;  // the loop watches it
  timer_id tick_;
  timer_id resume_accepting_;
  timer_id linger_;
  std::vector<std::unique_ptr<session>> table_;
  std::vector<std::size_t> free_places_;
  std::uint64_t serial_ = 0;
  struct inner {
    connection_info about;
    std::shared_ptr<inner_client> client;
  };
  std::unordered_map<connection_id, inner> inner_;
  std::vector<session*> dirty_;   // to be flushed at the end of the turn
  std::vector<session*> closed_;  // to be reported and deleted at the end of the turn
  std::vector<session*> scratch_;
  std::function<void()> stopped_;  // while shutting down
};

}  // namespace blixard::net
