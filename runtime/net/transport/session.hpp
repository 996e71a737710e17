// One connection to a node or a client: its handshake, its pings, its deadlines.
//
// Turns the events of a connection into those that its owner wants to hear of. What frames mean is
// not its business; nor who may come, nor who is dialled when.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "runtime/net/io/connection.hpp"
#include "runtime/net/io/round_trip.hpp"
#include "runtime/net/routing/peer_keys.hpp"
#include "runtime/net/tls/tls_stream.hpp"
#include "runtime/net/transport/handshake.hpp"
#include "runtime/net/transport/transport_types.hpp"

namespace blixard::net {

/// What a connection counts as (connection_limiter.hpp).
enum class standing : std::uint8_t {
  uncounted,  // dialled by this node, or closed
  greeting,   // accepted, and has not said hello
  client,
  peer,
  refused,  // told so, and not gone yet
};

class session;

/// What a session wants from whoever opened it. It must not be deleted from inside these.
class session_owner {
 public:
  /// Of a peer whose certificate has that id and that key.
  [[nodiscard]] virtual routing::peer_standing standing_of(node_id, const std::string& key) = 0;
  /// It was accepted, and its hello is right: whether there is room for it.
  [[nodiscard]] virtual bool let_in(session&) = 0;
  /// Whether one that is refused may stay until it has read why.
  [[nodiscard]] virtual bool may_wait_until_told(session&) = 0;
  /// A member of that cluster, which is not ours, looks for this node as another member of it.
  virtual void on_missed(session&, cluster_id by) = 0;
  /// Why no client is served; nothing: they are.
  [[nodiscard]] virtual std::optional<error> why_no_clients() const = 0;
  /// The two sides do not talk to each other, and the other one may not know why.
  virtual void on_refused(session&, const error& why) = 0;
  /// The handshake is done.
  virtual void on_ready(session&) = 0;
  /// As transport_handler::on_stream; for the loop it is closed already.
  virtual void on_stream(session&, std::unique_ptr<byte_stream>) = 0;
  /// As transport_handler::on_frames.
  virtual void on_frames(session&, std::span<const frame_ptr> frames) = 0;
  /// Has something to flush: call flush() at the end of this turn. Called once until then.
  virtual void on_dirty(session&) = 0;
  /// Closed, see why_closed(). Called once.
  virtual void on_closed(session&) = 0;

 protected:
  ~session_owner() = default;
};

class session final : public connection_owner {
 public:
  /// `config` may change its cluster and level. `tls`: what the stream finds out about the other
  /// side; null without TLS.
  session(session_owner& owner, connection_shared& shared, const transport_config& config,
          const connection_info& about, std::unique_ptr<byte_stream> stream,
          std::shared_ptr<const tls_outcome> tls);
  ~session() = default;

  /// Watches the socket and arms the handshake's deadline. False: the loop cannot watch it.
  [[nodiscard]] bool start(std::uint32_t deadline_ms);
  [[nodiscard]] bool send(frame_ptr f, std::uint64_t supersede_key);
  void close(close_reason reason) { conn_.close(reason); }
  /// Sends what is queued, then closes; at the latest after the handshake timeout.
  void finish(close_reason reason);
  void flush() { conn_.flush(); }
  /// Once per ping interval.
  void tick(std::uint64_t now_ns);

  [[nodiscard]] const connection_info& info() const noexcept { return info_; }
  [[nodiscard]] const connection& conn() const noexcept { return conn_; }
  [[nodiscard]] bool open() const noexcept { return conn_.now() == connection::state::open; }
  /// The handshake was done; stays true once it is closed.
  [[nodiscard]] bool announced() const noexcept { return announced_; }
  [[nodiscard]] std::uint64_t rtt_ns() const noexcept { return round_trip_.ns(); }
  /// For how long the other side has owed the answer to a ping.
  [[nodiscard]] std::uint64_t silent_for_ns(std::uint64_t now_ns) const noexcept {
    return ping_ns_ == 0 ? 0 : now_ns - ping_ns_;
  }
  [[nodiscard]] standing counts_as() const noexcept { return standing_; }
  void set_standing(standing s) noexcept { standing_ = s; }  // the doorkeeper's
  [[nodiscard]] close_reason why_closed() const noexcept { return why_closed_; }

  void on_open(connection&) override;
  void on_frames(connection&, std::vector<frame_ptr>& frames) override;
  void on_half_closed(connection&) override;
  void on_tls_spoken(connection&) override;
  void on_dirty(connection&) override;
  void on_closed(connection&, close_reason reason) override;

 private:
  void greet(const frame& first);
  void greet_dialler(const hello& theirs);
  void greet_listener(const hello& theirs);
  [[nodiscard]] routing::peer_standing standing_of(node_id peer);
  void hand_over();
  void refuse(const error& why);
  void note_tls_failure(tls_failure what, const error& why);
  void announce();
  void take_pings(std::vector<frame_ptr>& frames);
  [[nodiscard]] bool unpack(std::vector<frame_ptr>& frames);
  void ping(std::uint64_t now_ns);
  [[nodiscard]] bool is_too_slow(std::uint64_t now_ns);
  void arm_deadline(std::uint32_t ms, close_reason reason);

  session_owner& owner_;
  connection_shared& shared_;
  const transport_config& config_;
  connection_info info_;
  connection conn_;
  const std::shared_ptr<const tls_outcome> tls_;
  timer_id deadline_;
  std::uint64_t hello_ns_ = 0;  // when ours left (dialler)
  std::uint64_t heard_ns_ = 0;  // last read with a frame
  std::uint64_t used_ns_ = 0;   // last frame for the other side (dialler)
  std::uint64_t ping_ns_ = 0;   // the ping that is unanswered; 0: none
  round_trip round_trip_;
  std::uint64_t half_closed_ns_ = 0;  // when the other side stopped sending; 0: it did not
  struct slow_frame {                 // as of the last tick, and since when
    std::uint64_t frame = 0;
    std::uint64_t since_ns = 0;
  };
  slow_frame coming_;
  slow_frame leaving_;
  std::uint32_t outstanding_ = 0;  // requests of a client that have no answer yet
  close_reason why_closed_ = close_reason::local;
  standing standing_ = standing::uncounted;
  bool announced_ = false;
  bool packs_ = false;  // a peer that has said so
};

}  // namespace blixard::net
