// Limits the number of accepted connections and the size of their send queues.
//
//   accepted ─► awaiting hello ─┬─► client    at most clients_max
//                               ├─► peer      two per channel and member; 64 for all non-members
//                               ├─► refused   kept open to read the reason, unless too many are
//                               └─► closed    the oldest, if too many have not sent a hello
//
// Each kind is counted separately, so neither clients nor silent connections can lock out a peer.
//
// Loop thread only.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "runtime/net/transport/dialler.hpp"
#include "runtime/net/transport/session.hpp"

namespace blixard::net {

class connection_limiter {
 public:
  /// `peers` determines which nodes are members.
  connection_limiter(connection_shared& shared, const transport_config& config,
                     transport_handler& handler, const dialler& peers);

  /// Counts a new connection that has not sent its hello yet.
  void on_accepted(session& s);
  /// Called after a valid hello. Returns false if the limit for the connection's role is reached. A
  /// member is always admitted; its oldest connection is closed if necessary.
  [[nodiscard]] bool admit(session& s);
  /// Returns true if a refused connection may stay open until it has read the reason.
  [[nodiscard]] bool may_linger(session& s);
  /// Reports a refused connection to the handler. Rate-limited.
  void refused(const session& s, const error& why);
  /// Stops counting a closed connection.
  void on_closed(session& s);

  /// Returns true if the send queues are too large in total and this client exceeds its share.
  [[nodiscard]] bool exceeds_queue_share(const session& s) const;
  /// Returns true if the session's send queue has space for more answers.
  [[nodiscard]] bool accepts_answers(const session& s) const;

 private:
  void count_as(session& s, session_kind next);
  [[nodiscard]] bool reserve_peer_slot(const session& s);

  connection_shared& shared_;
  const transport_config& config_;
  transport_handler& handler_;
  const dialler& members_;
  std::vector<session*> awaiting_hello_;  // oldest first
  std::vector<session*> peers_;
  std::size_t refused_ = 0;

  // Anyone can provoke a refusal, so only a few are reported per period.
  std::uint64_t period_begin_ns_ = 0;
  unsigned reported_ = 0;         // refusals reported in this period
  std::uint64_t suppressed_ = 0;  // refusals suppressed since the last report
};

}  // namespace blixard::net
