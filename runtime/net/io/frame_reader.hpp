// Splits a byte stream into frames without copying the bodies.
//
//   arena (one per transport; one pooled 1 MiB chunk at a time):
//     [ frame of A | frame of B | frame of A | partial frame of A .... reserved | free -------- ]
//                                                                                 next read
//
// All connections of a loop read into the same chunk in turn, and bodies are slices of that chunk.
// An idle connection therefore holds no buffer, and small frames from many clients share one.
//
// For a partial frame, space is reserved after the bytes received so far. The connection's next
// read fills that space and continues into the arena's free space, in one readv. A frame that does
// not fit into the rest of the chunk is copied to a separate buffer, and the copied bytes are
// counted. A client's partial frame is always copied, because it could otherwise pin the whole
// chunk until its deadline.
//
// A frame's length is checked before any space is reserved. If a client's partial frame does not
// fit the inbound budget, its body is discarded as it arrives and the frame is delivered empty,
// with the flag frame_shed. The stream then continues normally.
#pragma once

#include <sys/uio.h>

#include <array>
#include <cstddef>
#include <optional>
#include <span>
#include <vector>

#include "messages/frame.hpp"
#include "runtime/net/io/traffic.hpp"
#include "runtime/net/routing/buffer_pool.hpp"
#include "runtime/net/routing/inbound_budget.hpp"

namespace blixard::net {

/// Owns the chunk that sockets are read into. Single-threaded.
class read_arena {
 public:
  /// `chunk_bytes` must be between `min_free_bytes` and the pool's largest size class.
  explicit read_arena(routing::buffer_pool& pool, std::size_t chunk_bytes = limits::MiB);

  static constexpr std::size_t min_free_bytes = 64 * limits::KiB;

  /// Returns the free space for the next read, at least min_free_bytes. Reuses the current chunk
  /// from its start if no slice refers to it, and acquires a new chunk if it is nearly full.
  [[nodiscard]] std::span<std::byte> free_space();
  /// Marks the chunk as used up to `end`, which points into it.
  void mark_used_until(const std::byte* end) noexcept;
  [[nodiscard]] const ref<buffer>& chunk() const noexcept { return chunk_; }
  [[nodiscard]] const std::byte* chunk_end() const noexcept {
    return chunk_->data() + chunk_->capacity();
  }
  /// Allocates a separate buffer for one frame's body.
  [[nodiscard]] ref<buffer> own_buffer(std::size_t bytes) { return pool_.acquire(bytes); }

 private:
  routing::buffer_pool& pool_;
  const std::size_t chunk_bytes_;
  ref<buffer> chunk_;
  std::size_t used_ = 0;
};

/// The framing state of one connection.
class frame_reader {
 public:
  struct bounds {
    std::size_t first_frame_max_bytes = 0;  // maximum body size of the hello
    std::size_t frame_max_bytes = 0;        // maximum body size of all later frames
  };
  /// Partial frames are charged to `budget`, unless it is null.
  frame_reader(read_arena& arena, transport_counters& counters, bounds b,
               routing::inbound_budget* budget = nullptr) noexcept;
  ~frame_reader() { stop_charging(); }
  frame_reader(const frame_reader&) = delete;
  frame_reader& operator=(const frame_reader&) = delete;

  /// Releases the current charge and stops using the budget. Called when the remote side turns out
  /// to be a peer, or the connection closes.
  void stop_charging() noexcept;

  using regions = std::array<iovec, 2>;
  /// Fills `out` with the target regions for the next read and returns their number.
  [[nodiscard]] std::size_t prepare(regions& out);

  /// Processes `bytes` that were read into the regions of the last prepare(), and appends complete
  /// frames to `out`. Returns a reason if the stream is unusable; the frames appended before that
  /// are valid.
  [[nodiscard]] std::optional<close_reason> consume(std::size_t bytes, std::vector<frame_ptr>& out);

  /// Returns true while a frame is partly received.
  [[nodiscard]] bool mid_frame() const noexcept {
    return header_have_ > 0 || body_.owner || shed_left_ > 0;
  }
  /// Returns the sequence number of the partly received frame (starting at 1), or 0 if there is
  /// none.
  [[nodiscard]] std::uint64_t partial_frame() const noexcept {
    return mid_frame() ? frames_ + 1 : 0;
  }

  /// Returns true if the stream began with a TLS handshake instead of a frame.
  [[nodiscard]] bool saw_tls() const noexcept { return saw_tls_; }

 private:
  struct partial_body {
    frame_header header;
    ref<buffer> owner;
    std::byte* begin = nullptr;
    std::size_t have = 0;
  };

  [[nodiscard]] std::optional<close_reason> parse(std::byte* at, std::byte* end,
                                                  std::vector<frame_ptr>& out);
  [[nodiscard]] std::size_t take_header(std::span<const std::byte> bytes) noexcept;
  [[nodiscard]] std::byte* begin_body(const frame_header& h, std::byte* at, std::byte* end);
  void emit(const frame_header& h, slice body, std::vector<frame_ptr>& out);
  [[nodiscard]] bool charge(std::size_t bytes) noexcept;
  void release_charge() noexcept;
  [[nodiscard]] std::size_t discard_body(std::size_t bytes, std::vector<frame_ptr>& out);

  read_arena& arena_;
  transport_counters& counters_;
  const bounds bounds_;
  bool first_ = true;
  bool saw_tls_ = false;
  encoded_header header_{};  // collects a header that spans several reads
  std::size_t header_have_ = 0;
  partial_body body_;
  routing::inbound_budget* budget_;
  std::size_t charged_ = 0;    // bytes charged to the budget for body_
  frame_header shed_;          // header of the frame whose body is being discarded
  std::size_t shed_left_ = 0;  // bytes still to be discarded
  std::uint64_t frames_ = 0;   // complete frames so far
  std::byte* free_begin_ = nullptr;
};

}  // namespace blixard::net
