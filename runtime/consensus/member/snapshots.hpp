// Manages a member's snapshots: when to take one, how much of the log to keep, and transfers to and
// from peers.
//
// runtime/consensus/raft/snapshots.hpp implements the chunk protocol. Chunks are sub-slices of the
// snapshot, so the sender copies nothing.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "runtime/consensus/member/member_context.hpp"

namespace blixard::consensus {

class snapshots {
 public:
  snapshots(member_context& ctx, const raft::disk_state& disk);

  // --- snapshots of this node's state
  /// Takes a snapshot if one is due or has been requested.
  void maybe_take();
  /// Requests a snapshot for a caller. Rejects the request if too many are already waiting.
  void submit(const origin& from);
  /// An empty snapshot means that storing it failed.
  void stored(snapshot s);
  /// Call when disk space is low and a snapshot would free some.
  void on_low_disk_space();
  void received(const snapshot& s);

  // --- log size
  /// Count the entries that are written to disk, and those that are passed to the state machine.
  void appended(const std::vector<entry>& entries);
  void dispatched(const std::vector<entry>& entries);
  void shorten_log();

  // --- transfers
  void send(raft::message& m);
  void pump();
  /// Handles a chunk or the response to one. Returns true if it was an accepted chunk from a
  /// leader.
  bool take(raft::decoded_message& d);
  void stop_leading() { outgoing_.clear(); }

 private:
  [[nodiscard]] log_index first_to_keep(log_index taken);

  member_context& ctx_;
  log_index newest_;    // applied index at the last snapshot attempt
  log_index sendable_;  // index of the core's newest snapshot
  std::uint64_t bytes_ = 0;
  std::optional<std::uint64_t> taken_at_;  // the tick of this process's last snapshot
  bool taking_ = false;
  bool needed_ = false;           // a lagging member or the disk needs a snapshot
  std::uint64_t not_before_ = 0;  // earliest tick for a retry after a failure
  std::vector<origin> callers_;
  raft::log_meter marks_;
  raft::log_growth growth_;
  raft::payload_meter payloads_;
  raft::snapshots_out outgoing_;
  raft::snapshots_in incoming_;
};

}  // namespace blixard::consensus
