// A session adds the handshake, pings and deadlines to one connection with a node or a client.
//
// It translates the connection's events for its owner, the transport. It does not interpret other
// frames, limit connections (connection_limiter.hpp) or decide when to dial (dialler.hpp).
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "runtime/net/io/connection.hpp"
#include "runtime/net/io/round_trip.hpp"
#include "runtime/net/io/socket.hpp"
#include "runtime/net/routing/peer_keys.hpp"
#include "runtime/net/tls/tls_stream.hpp"
#include "runtime/net/transport/handshake.hpp"
#include "runtime/net/transport/transport_types.hpp"

namespace blixard::net {

/// The limit that a connection counts towards (connection_limiter.hpp).
enum class session_kind : std::uint8_t {
  uncounted,       // outgoing, or closed
  awaiting_hello,  // accepted; no hello yet
  client,
  peer,
  refused,  // refused, but not closed yet
};

class session;

struct ping_result {
  std::uint64_t took_ns = 0;
  std::size_t padding_bytes = 0;
  tcp_counts packets;  // `sent` and `lost` count from the previous ping
};

/// The callbacks of a session. The owner must not delete the session from inside them.
class session_owner {
 public:
  /// Returns the trust in a peer whose certificate has this ID and key.
  [[nodiscard]] virtual routing::peer_trust trust_of(node_id, const std::string& key) = 0;
  /// Called for an incoming session with a valid hello. Returns false if its limit is reached.
  [[nodiscard]] virtual bool admit(session&) = 0;
  /// Returns true if a refused session may stay open until the remote side has read the reason.
  [[nodiscard]] virtual bool may_linger(session&) = 0;
  /// Called when a member of the foreign cluster `by` expects this node to be a member too.
  virtual void on_expected_by(session&, cluster_id by) = 0;
  /// Returns why clients are currently refused, or nullopt if they are served.
  [[nodiscard]] virtual std::optional<error> client_refusal() const = 0;
  /// Reports a refused connection, whose cause the remote side may not know.
  virtual void on_refused(session&, const error& why) = 0;
  /// Called when the handshake is complete.
  virtual void on_ready(session&) = 0;
  /// See transport_handler::on_stream. The session is already closed at this point.
  virtual void on_stream(session&, std::unique_ptr<byte_stream>) = 0;
  /// See transport_handler::on_frames.
  virtual void on_frames(session&, std::span<const frame_ptr> frames) = 0;
  virtual void on_ping_answered(session&, const ping_result&) = 0;
  /// Asks the owner to call flush() at the end of this turn. Not called again before that flush.
  virtual void on_dirty(session&) = 0;
  /// Called once when the session closes; see closed_reason().
  virtual void on_closed(session&) = 0;

 protected:
  ~session_owner() = default;
};

class session final : public connection_owner {
 public:
  /// The cluster ID and level in `config` may change during the session. The stream writes its
  /// handshake result to `tls`, which is null without TLS.
  session(session_owner& owner, connection_shared& shared, const transport_config& config,
          const connection_info& about, std::unique_ptr<byte_stream> stream,
          std::shared_ptr<const tls_outcome> tls);
  ~session() = default;

  /// Watches the socket and starts the handshake deadline. Returns false if the loop cannot watch
  /// the socket.
  [[nodiscard]] bool start(std::uint32_t deadline_ms);
  [[nodiscard]] bool send(frame_ptr f, std::uint64_t supersede_key);
  void close(close_reason reason) { conn_.close(reason); }
  /// Sends the queued frames and closes, within the handshake timeout.
  void finish(close_reason reason);
  void flush() { conn_.flush(); }
  /// Sends pings and checks timeouts. Call once per ping interval. A connection that has sent
  /// nothing since the last call is pinged only if `pings_idle` is true.
  void tick(std::uint64_t now_ns, bool pings_idle);
  /// Does nothing while a ping is unanswered. Only a probe may have padding, and has at least one
  /// full packet of it.
  void ping(std::size_t padding_bytes = 0);

  [[nodiscard]] const connection_info& info() const noexcept { return info_; }
  [[nodiscard]] const connection& conn() const noexcept { return conn_; }
  [[nodiscard]] bool open() const noexcept { return conn_.now() == connection::state::open; }
  /// Returns true once the handshake has completed, even after the session has closed.
  [[nodiscard]] bool announced() const noexcept { return announced_; }
  [[nodiscard]] std::uint64_t rtt_ns() const noexcept { return round_trip_.ns(); }
  /// Returns how long the current ping has been unanswered, or 0 if none is outstanding.
  [[nodiscard]] std::uint64_t silent_for_ns(std::uint64_t now_ns) const noexcept {
    return ping_ns_ == 0 ? 0 : now_ns - ping_ns_;
  }
  [[nodiscard]] session_kind counted_as() const noexcept { return kind_; }
  void set_counted_as(session_kind s) noexcept { kind_ = s; }  // for the limiter
  [[nodiscard]] close_reason closed_reason() const noexcept { return closed_reason_; }

  void on_open(connection&) override;
  void on_frames(connection&, std::vector<frame_ptr>& frames) override;
  void on_half_closed(connection&) override;
  void on_unexpected_tls(connection&) override;
  void on_dirty(connection&) override;
  void on_closed(connection&, close_reason reason) override;

 private:
  void handle_hello(const frame& first);
  void handle_dialler_hello(const hello& remote_hello);
  void handle_listener_hello(const hello& remote_hello);
  [[nodiscard]] routing::peer_trust trust_of(node_id peer);
  void hand_over();
  void refuse(const error& why);
  void report_tls_failure(tls_failure what, const error& why);
  void announce();
  void handle_pings(std::vector<frame_ptr>& frames);
  [[nodiscard]] bool unpack(std::vector<frame_ptr>& frames);
  void on_ping_reply();
  [[nodiscard]] bool is_too_slow(std::uint64_t now_ns);
  void arm_deadline(std::uint32_t ms, close_reason reason);

  session_owner& owner_;
  connection_shared& shared_;
  const transport_config& config_;
  connection_info info_;
  connection conn_;
  const std::shared_ptr<const tls_outcome> tls_;
  timer_id deadline_;
  std::uint64_t hello_ns_ = 0;     // when our hello was sent (dialler only)
  std::uint64_t received_ns_ = 0;  // when a frame was last received
  std::uint64_t used_ns_ = 0;      // when a frame was last queued (dialler only)
  std::uint64_t ticked_ns_ = 0;    // when tick() was last called
  std::uint64_t ping_ns_ = 0;      // when the unanswered ping was sent; 0 if none
  std::size_t padding_bytes_ = 0;  // of that ping
  tcp_counts counted_;
  round_trip round_trip_;
  std::uint64_t half_closed_ns_ = 0;  // when the remote side ended its stream; 0 if it has not
  struct slow_frame {                 // the unfinished frame at the last tick
    std::uint64_t frame = 0;
    std::uint64_t since_ns = 0;
  };
  slow_frame incoming_;
  slow_frame outgoing_;
  std::uint32_t outstanding_ = 0;  // client requests not yet answered
  close_reason closed_reason_ = close_reason::local;
  session_kind kind_ = session_kind::uncounted;
  bool announced_ = false;
  bool packs_ = false;  // the peer supports compression
};

}  // namespace blixard::net
