// Serves linearizable reads and node lease requests. For both, a quorum must confirm, after the
// request arrived, that this node is still the leader.
//
//   ask ──► next round ── begin ──► rounds ── confirmed at index i ──► waits for i ──► read, grant
//
// All requests that arrive before a flush share one round.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <utility>
#include <vector>

#include "runtime/consensus/member/member_context.hpp"

namespace blixard::consensus {

class read_rounds {
 public:
  explicit read_rounds(member_context& ctx) noexcept : ctx_(ctx) {}

  /// Queues reads. At most limits::reads_max can wait; further reads are rejected.
  void submit(reads& list);
  void submit(const lease_request& l) { next_.leases.push_back(l); }
  void begin();
  /// Handles the read indexes that the core has confirmed.
  void confirmed(const std::vector<raft::read_state>& states);
  /// Passes on the reads whose index has been passed to the state machine.
  void release();
  /// Grants the leases whose index has been applied.
  void grant_applied();
  /// Frees the reads of each round in which all reads have timed out. Keeps the round's lease
  /// requests.
  void expire();
  /// Routes the unconfirmed reads to the next leader and drops the pending lease requests.
  void stop_leading();

 private:
  struct round {
    std::vector<read_request> queries;
    std::vector<lease_request> leases;
  };
  void route(round& r);
  void grant(const std::vector<lease_request>& list);

  member_context& ctx_;
  std::size_t waiting_ = 0;  // number of queries in next_, rounds_ and reads_
  round next_;
  std::map<std::uint64_t, round> rounds_;  // by context
  std::deque<std::pair<log_index, std::vector<read_request>>> reads_;
  std::uint64_t last_context_ = 0;
  std::deque<std::pair<log_index, std::vector<lease_request>>> leases_;
};

}  // namespace blixard::consensus
