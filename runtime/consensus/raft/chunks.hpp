// Transfers one snapshot to one follower in chunks: the sender, the receiver and a rate limiter.
// The code is pure. runtime/consensus/raft/snapshots.hpp manages all transfers of a node.
//
//   sender                                receiver
//     chunk at offset 0  --------------->   (the only chunk in flight until it is acknowledged)
//                        <---------------   received 256 KiB
//     a window of chunks --------------->   acknowledges each with its count of contiguous bytes
//
// The receiver's response determines where the sender continues. A lost chunk therefore costs only
// the data that was in flight, and a receiver that kept a partial snapshot (even across a restart)
// gets only the remainder. A restarted sender resumes in the same way, because the response to its
// first chunk reports how much the receiver already has. A snapshot is identified by its
// snapshot_name: two snapshots with the same name have the same bytes.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <optional>

#include "messages/entry.hpp"
#include "messages/limits.hpp"
#include "runtime/consensus/raft/codec.hpp"
#include "runtime/consensus/raft/types.hpp"

namespace blixard::raft {

/// Maximum chunk size. Small enough that copying a chunk does not delay the event loop.
inline constexpr std::uint64_t chunk_max_bytes = 256 * limits::KiB;
/// Maximum number of bytes that are sent but not yet acknowledged.
inline constexpr std::uint64_t chunk_window_bytes = 4 * limits::MiB;
/// The oldest chunk is retransmitted after this long without a response.
inline constexpr std::uint64_t chunk_repeat_ns = 2'000'000'000;
/// The transfer is abandoned after this long without progress. The core starts a new transfer when
/// the follower responds again.
inline constexpr std::uint64_t chunk_stalled_ns = 60'000'000'000;
static_assert(chunk_max_bytes <= limits::snapshot_chunk_bytes);
static_assert(chunk_repeat_ns * 4 < chunk_stalled_ns);

/// The limits above as parameters, so that tests and the simulator can use smaller values.
struct chunk_limits {
  std::uint64_t chunk_bytes = chunk_max_bytes;  // > 0
  std::uint64_t window_bytes = chunk_window_bytes;
  std::uint64_t repeat_ns = chunk_repeat_ns;
  std::uint64_t stalled_ns = chunk_stalled_ns;
};

/// Identifies a snapshot and its exact bytes. Index and term are not enough, because different
/// versions may encode the same state differently.
struct snapshot_name {
  log_index index;
  blixard::term term;
  std::uint64_t total = 0;    // bytes
  std::uint64_t content = 0;  // hash of samples from the whole data, including its end

  friend bool operator==(const snapshot_name&, const snapshot_name&) = default;
};
/// Computes a snapshot's name. Reads at most 64 KiB, so it is cheap for any size. A compressed
/// snapshot (storage/compression.hpp) ends with a checksum of all its data, and the last sample
/// includes that checksum.
[[nodiscard]] snapshot_name name_of(const snapshot& s) noexcept;

/// Limits throughput in bytes per second. A send is allowed once enough time has passed for all
/// earlier bytes. A large chunk is therefore never blocked by its own size; it delays the next one.
class byte_rate {
 public:
  /// 0 means unlimited.
  explicit byte_rate(std::uint64_t bytes_per_second) noexcept : per_second_(bytes_per_second) {}

  [[nodiscard]] bool allows(std::uint64_t now_ns) const noexcept {
    return per_second_ == 0 || free_at_ns_ <= now_ns;
  }
  void spend(std::uint64_t bytes, std::uint64_t now_ns) noexcept;

 private:
  std::uint64_t per_second_;
  std::uint64_t free_at_ns_ = 0;
};

/// The leader's side of one transfer.
class snapshot_sender {
 public:
  /// Precondition: `what` is not null.
  snapshot_sender(std::shared_ptr<const snapshot> what, std::uint64_t now_ns,
                  const chunk_limits& limits = {});

  [[nodiscard]] const snapshot_name& name() const noexcept { return name_; }
  /// Returns the next chunk and counts it as sent. Returns nothing unless the window has free space
  /// or the oldest chunk is due for retransmission.
  [[nodiscard]] std::optional<snapshot_chunk> next(std::uint64_t now_ns);
  /// Handles a response. `received` is the number of contiguous bytes that the receiver has; `gap`
  /// is true if the chunk it responded to started beyond them.
  void answered(std::uint64_t received, bool gap, std::uint64_t now_ns);

  /// Returns true once the receiver has the whole snapshot.
  [[nodiscard]] bool complete() const noexcept { return complete_; }
  [[nodiscard]] bool stalled(std::uint64_t now_ns) const noexcept {
    return now_ns - std::min(now_ns, last_progress_ns_) > limits_.stalled_ns;
  }
  /// Returns the number of bytes that the receiver has acknowledged.
  [[nodiscard]] std::uint64_t received() const noexcept { return acked_; }

 private:
  std::shared_ptr<const snapshot> snapshot_;
  chunk_limits limits_;
  snapshot_name name_;
  std::uint64_t acked_ = 0;
  std::uint64_t sent_ = 0;
  std::uint64_t last_progress_ns_;  // time of the last progress
  std::uint64_t last_sent_ns_ = 0;  // time when the last chunk was sent
  bool awaiting_response_ = false;  // a chunk is waiting for a response
  bool window_open_ = false;  // the receiver's offset is known, so several chunks may be in flight
  bool complete_ = false;
};

/// The follower's side of a transfer. Receives one snapshot at a time: the one that started last.
class snapshot_receiver {
 public:
  struct answer {
    std::uint64_t received = 0;
    bool gap = false;
    slice fresh;  // the new bytes of the chunk; they start at the previous value of `received`
  };

  /// Stores a chunk. Preconditions: the chunk lies within name.total, and the caller has checked
  /// name.total against a limit.
  answer take(const snapshot_name& name, const snapshot_chunk& chunk);
  /// Resumes a transfer after a restart. The first `received` bytes of `data` are valid.
  void resume(const snapshot_name& name, ref<buffer> data, std::uint64_t received);

  [[nodiscard]] bool complete() const noexcept { return data_ && received_ == name_.total; }
  /// Returns the snapshot's bytes and resets the receiver. Precondition: complete().
  [[nodiscard]] slice finish();

 private:
  snapshot_name name_;
  ref<buffer> data_;
  std::uint64_t received_ = 0;
};

}  // namespace blixard::raft
