// Manages all snapshot transfers of one node, on top of chunks.hpp. The code is pure: the driver
// (the raft actor or the simulator) owns the connections and the disk, and moves the bytes.
//
//   snapshot message from the core -> start(), pump(): sends chunks under a shared rate limit
//   chunk                          -> take(): returns the response, the bytes to store for a
//                                     restart, and finally the complete snapshot
//   response to a chunk            -> answered(), then pump() again
//
// A response is a snapshot message with `reject` set. Its offset is the number of bytes that the
// receiver has. `notice` means that the chunk was not contiguous with those bytes.
#pragma once

#include <map>
#include <optional>

#include "runtime/consensus/raft/chunks.hpp"
#include "runtime/consensus/raft/core.hpp"

namespace blixard::raft {

/// The leader's side: one snapshot per follower at a time.
class snapshots_out {
 public:
  /// `bytes_per_second` limits all transfers together; 0 means unlimited.
  explicit snapshots_out(std::uint64_t bytes_per_second, const chunk_limits& limits = {})
      : limits_(limits), rate_(bytes_per_second) {}

  [[nodiscard]] bool empty() const noexcept { return transfers_.empty(); }
  /// Starts a transfer for a snapshot message from the core, replacing any other transfer to that
  /// follower. Returns false if the same snapshot is already being sent. Precondition: m.snapshot
  /// is not null.
  bool start(message m, bool to_voter, std::uint64_t now_ns);
  /// Calls send(const message&, const snapshot_chunk&) for each chunk that may be sent now. If the
  /// rate limit does not allow a chunk for every follower, the followers take turns, one whole
  /// snapshot at a time. Voters go before learners, because a quorum may depend on them.
  template <class Send>
  void pump(std::uint64_t now_ns, const Send& send) {
    for (const bool to_voters : {true, false})
      while (send_one_chunk_each(to_voters, now_ns, send)) {
      }
  }
  /// Handles the response to a chunk. Returns the transfer if its offset jumps, either back to a
  /// gap or forward past data that the follower received before a restart. Otherwise returns null.
  const snapshot_sender* answered(const decoded_message& d, std::uint64_t now_ns);
  /// Removes completed and stalled transfers and calls report(node_id, report_kind) for each.
  /// Returns true if it removed any.
  template <class Report>
  bool finish(std::uint64_t now_ns, const Report& report) {
    return std::erase_if(transfers_, [&](const auto& item) {
             const auto& sender = item.second.sender;
             if (!sender.complete() && !sender.stalled(now_ns)) return false;
             report(item.first,
                    sender.complete() ? report_kind::snapshot_ok : report_kind::snapshot_failed);
             if (sender.complete()) completed_last_ = item.first;
             return true;
           }) != 0;
  }
  /// Cancels all transfers. Called when this node stops leading.
  void clear() noexcept { transfers_.clear(); }

 private:
  struct transfer {
    message head;  // the message that is sent with each chunk
    snapshot_sender sender;
    bool to_voter;
  };

  /// Returns true if it sent anything.
  template <class Send>
  bool send_one_chunk_each(bool to_voters, std::uint64_t now_ns, const Send& send) {
    bool any = false;
    auto turn = transfers_.upper_bound(completed_last_);
    for (auto left = transfers_.size(); left != 0; --left, ++turn) {
      if (turn == transfers_.end()) turn = transfers_.begin();
      auto& out = turn->second;
      if (out.to_voter != to_voters || !rate_.allows(now_ns)) continue;
      const auto chunk = out.sender.next(now_ns);
      if (!chunk) continue;
      send(out.head, *chunk);
      rate_.spend(chunk->data.size(), now_ns);
      any = true;
    }
    return any;
  }

  chunk_limits limits_;
  byte_rate rate_;
  std::map<node_id, transfer> transfers_;
  /// The follower whose transfer completed last. The next follower has priority until it has its
  /// snapshot. Sharing a low rate limit chunk by chunk would let all transfers time out, and a
  /// fixed order could starve the last follower.
  node_id completed_last_;
};

/// The follower's side.
class snapshots_in {
 public:
  struct taken {
    message answer;        // the response; send it with encode_chunk(answer, state)
    snapshot_chunk state;  // offset and total only, no data
    /// `fresh` holds the new bytes of snapshot `name`, starting at `offset`, and may be empty.
    /// Store them so that the transfer can resume after a restart.
    snapshot_name name;
    std::uint64_t offset = 0;
    slice fresh;
    /// The complete snapshot, set once at the end. Pass it to the core as one message.
    std::optional<slice> whole;
  };

  /// Returns true if memory should be allocated for this message's snapshot. Rejects messages that
  /// the core would reject, and messages from unknown peers. Two cases accept a sender that is not
  /// in the configuration: a member that missed membership changes accepts its current leader, and
  /// a recovering node accepts any sender, because its damaged log may have lost the member list.
  /// `known` is true if a source other than the configuration lists the sender.
  [[nodiscard]] static bool is_acceptable_sender(const core& self, const message& m, bool known);
  /// Handles a chunk. Preconditions: d.msg is a snapshot message without `reject`,
  /// is_acceptable_sender() holds, and the total size is small enough to allocate.
  [[nodiscard]] taken take(const core& self, const decoded_message& d);
  /// Resumes a transfer that was in progress before a restart.
  void resume(const snapshot_name& name, ref<buffer> data, std::uint64_t received) {
    receiver_.resume(name, std::move(data), received);
  }

 private:
  snapshot_receiver receiver_;
};

}  // namespace blixard::raft
