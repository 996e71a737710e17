// Snapshots as one member sees them: when one of its own state is taken, how much of the log stays
// behind it, and those that travel.
//
// What goes next and what has arrived is the business of runtime/consensus/raft/snapshots.hpp.
// Chunks are sub-slices of the snapshot: nothing is copied on the sending side.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "runtime/consensus/member/member_context.hpp"

namespace blixard::consensus {

class snapshots {
 public:
  snapshots(member_context& b, const raft::disk_state& disk);

  // --- of this node's own state
  /// Takes one if it is due, or if somebody asks.
  void maybe_take();
  /// Refused where too many ask already.
  void ask(const origin& from);
  /// Empty: it could not be stored.
  void stored(snapshot s);
  /// One would give back space that is short on the disk.
  void wanted_by_disk();
  void received(const snapshot& s);

  // --- the log behind them
  /// What is written, and what is handed to the state machine.
  void appended(const std::vector<entry>& entries);
  void handed(const std::vector<entry>& entries);
  void shorten_log();

  // --- on the way
  void send(raft::message& m);
  void pump();
  /// A chunk, or the answer to one. Returns whether it is a leader's.
  bool take(raft::decoded_message& d);
  void stop_leading() { leaving_.clear(); }

 private:
  [[nodiscard]] log_index first_to_keep(log_index taken);

  member_context& b_;
  log_index newest_;    // applied when the last one was taken, or tried
  log_index sendable_;  // the newest that the core has
  std::uint64_t bytes_ = 0;
  bool taking_ = false;
  bool needed_ = false;           // by who answers and is behind the log, or by the disk
  std::uint64_t not_before_ = 0;  // tick, after one that could not be stored
  std::vector<origin> callers_;
  raft::log_meter marks_;
  raft::log_growth growth_;
  raft::payload_meter payloads_;
  raft::snapshots_out leaving_;
  raft::snapshots_in coming_;
};

}  // namespace blixard::consensus
