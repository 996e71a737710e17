// Linearizable reads and node leases: both need a quorum that confirms, after they were asked, that
// this node still leads.
//
//   ask ──► next round ── begin ──► rounds ── confirmed at index i ──► waits for i ──► read, grant
//
// Everything that asked before a flush is one round.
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
  explicit read_rounds(member_context& b) noexcept : b_(b) {}

  /// At most limits::reads_max wait; more are refused.
  void ask(reads& list);
  void ask(const lease_request& l) { next_.leases.push_back(l); }
  void begin();
  /// The core's answers.
  void confirmed(const std::vector<raft::read_state>& states);
  /// Hands out the reads whose index has been handed out.
  void release();
  /// Gives the leases whose index has been applied.
  void grant_applied();
  /// Reads of which everybody in a round has given up are worth no memory. The leases in it are
  /// still wanted.
  void expire();
  /// Others answer now.
  void stop_leading();

 private:
  struct round {
    std::vector<read_request> queries;
    std::vector<lease_request> leases;
  };
  void route(round& r);
  void grant(const std::vector<lease_request>& list);

  member_context& b_;
  std::size_t waiting_ = 0;  // queries in the three that follow together
  round next_;
  std::map<std::uint64_t, round> rounds_;  // by context
  std::deque<std::pair<log_index, std::vector<read_request>>> reads_;
  std::uint64_t last_context_ = 0;
  std::deque<std::pair<log_index, std::vector<lease_request>>> leases_;
};

}  // namespace blixard::consensus
