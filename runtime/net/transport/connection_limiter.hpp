// Which accepted connections may stay, and how much may wait for each to be sent.
//
//   accepted ─► greeting ─► client     at most clients_max
//                  │    ├─► peer       a member: two per channel; all that are no members: 64
//                  │    └─► refused    until it has read why, if few others are doing that
//                  └─► closed, when it is the oldest of too many that say nothing
//
// Each kind is counted apart: no number of clients, nor of strangers that say nothing, keeps a peer
// out.
//
// The loop's thread only.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "runtime/net/transport/dialler.hpp"
#include "runtime/net/transport/session.hpp"

namespace blixard::net {

class connection_limiter {
 public:
  /// `peers` says who is a member.
  connection_limiter(connection_shared& shared, const transport_config& config,
                     transport_handler& handler, const dialler& peers);

  /// Was accepted, and has not said hello.
  void came(session& s);
  /// Has said a hello that is right: whether there is room for it. From then on it counts as what
  /// it is; a member's oldest connection makes room.
  [[nodiscard]] bool let_in(session& s);
  /// Whether one that is refused may stay until it has read why.
  [[nodiscard]] bool may_wait_until_told(session& s);
  /// Tells the handler why somebody was not let in; a few of many only.
  void refused(const session& s, const error& why);
  /// Was closed.
  void left(session& s);

  /// All queues together are too long, and this client has more than its share of them.
  [[nodiscard]] bool has_too_much(const session& s) const;
  /// See transport::takes_answers.
  [[nodiscard]] bool takes_answers(const session& s) const;

 private:
  void count_as(session& s, standing next);
  [[nodiscard]] bool has_room_for_peer(const session& s);

  connection_shared& shared_;
  const transport_config& config_;
  transport_handler& handler_;
  const dialler& members_;
  std::vector<session*> greeting_;  // the oldest first
  std::vector<session*> peers_;
  std::size_t refused_ = 0;

  // What a stranger can cause as often as it likes is told a few times per period.
  std::uint64_t period_begin_ns_ = 0;
  unsigned told_ = 0;         // in this period
  std::uint64_t untold_ = 0;  // since the last that was told
};

}  // namespace blixard::net
