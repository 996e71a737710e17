// What a member sends to its peers, and the persist gate: a message leaves when the writes that it
// speaks of are durable (raft::message::after), in the order in which it was made.
#pragma once

#include <cstdint>
#include <deque>
#include <vector>

#include "runtime/consensus/member/envelopes.hpp"
#include "runtime/consensus/raft/codec.hpp"

namespace blixard::consensus {

class outbox {
 public:
  explicit outbox(raft::encoder::buffer_source buffers) : encoder_(std::move(buffers)) {}

  /// False: it waits for the disk.
  bool add(raft::message& m);
  void add(peer_frame f) { ready_.frames.push_back(std::move(f)); }
  /// A chunk of a snapshot (`bulk`), or the answer to one: answers do not wait behind chunks.
  void add(const raft::message& m, const raft::snapshot_chunk& chunk, bool bulk);
  /// Writes up to `seq` are durable.
  void durable(persist_seq seq);
  /// Messages that carry a commit index and nothing else (raft::message::notice) may go: the
  /// answers to the clients whose commands it commits are on their way.
  void let_notices_go();

  [[nodiscard]] bool empty() const noexcept { return ready_.frames.empty(); }
  /// What may leave now.
  [[nodiscard]] to_peers take() { return std::exchange(ready_, {}); }
  /// The moment is over, see raft::encoder. Returns how many entries were encoded in it.
  std::uint64_t end_moment() noexcept;

 private:
  struct gated {
    persist_seq after;
    peer_frame frame;
  };
  raft::encoder encoder_;
  std::vector<slice> chunks_;  // scratch
  std::uint64_t assembled_ = 0;
  persist_seq durable_;
  std::deque<gated> gated_;  // ascending by `after`
  pooled_vector<peer_frame> notices_;
  to_peers ready_;
};

}  // namespace blixard::consensus
