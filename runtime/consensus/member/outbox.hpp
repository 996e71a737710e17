// Queues a member's outgoing messages and enforces the persist gate: a message is released only
// when the writes that it depends on are durable (raft::message::after). Waiting messages are
// released in the order in which they were created.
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

  /// Encodes and queues a message. Returns false if it must wait for the disk.
  bool add(raft::message& m);
  void add(peer_frame f) { ready_.frames.push_back(std::move(f)); }
  /// Queues a snapshot chunk (`bulk` is true) or the response to one. Responses use the main
  /// connection, so they do not wait behind chunks.
  void add(const raft::message& m, const raft::snapshot_chunk& chunk, bool bulk);
  /// Releases the messages that waited for writes up to `seq`.
  void durable(persist_seq seq);
  /// Releases the messages that carry only a commit index (raft::message::notice). Call it once the
  /// committed entries are applied. By then their clients have their responses, and under load the
  /// next append has replaced the notice.
  void release_notices();

  [[nodiscard]] bool empty() const noexcept { return ready_.frames.empty(); }
  /// Takes the messages that can be sent now.
  [[nodiscard]] to_peers take() { return std::exchange(ready_, {}); }
  /// Ends the encoder's current batch (see raft::encoder). Returns the number of entries encoded in
  /// it.
  std::uint64_t end_encoding_batch() noexcept;

 private:
  struct gated {
    persist_seq after;
    peer_frame frame;
  };
  raft::encoder encoder_;
  std::vector<slice> slices_;  // reused buffer
  std::uint64_t assembled_ = 0;
  persist_seq durable_;
  std::deque<gated> gated_;  // sorted by `after`
  pooled_vector<peer_frame> notices_;
  to_peers ready_;
};

}  // namespace blixard::consensus
