// Frames, the unit of data on a connection. Each starts with a 32-byte header:
//
//   0       4         5      6       7       8        12         16           24            32
//   | magic | version | kind | class | flags | length | deadline | request id | target node | body
//
// All fields are little-endian. The router looks only at the header; the body (usually Protobuf) is
// decoded by its consumer. The receiver checks `length` against its limit before it allocates
// anything.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "messages/block_pool.hpp"
#include "messages/buffer.hpp"
#include "messages/ids.hpp"

namespace blixard {

inline constexpr std::uint32_t frame_magic = 0x31584C42;  // "BLX1"
inline constexpr std::uint8_t protocol_version = 1;
inline constexpr std::size_t frame_header_bytes = 32;

/// Strict-priority classes of the router (runtime/net/routing/README.md); lower is more urgent.
enum class priority : std::uint8_t { critical = 0, high = 1, normal = 2, low = 3 };
inline constexpr std::size_t priority_count = 4;

/// The type of the body, which determines its consumer. Part of the wire protocol: only append new
/// values.
enum class frame_kind : std::uint8_t {
  hello = 1,  // pb::Hello; the first frame in each direction
  /// pb::RaftMessage. Votes, heartbeats and acks have critical priority, appends high, snapshots
  /// low.
  raft = 2,
  command = 3,  // pb::Command that needs no planning
  planned = 4,  // pb::Command that the leader's planner completes before proposing it (`vm create`)
  query = 5,    // pb::Query: linearizable, evaluated at the leader after ReadIndex
  local = 6,    // pb::Query answered by node `target` (0: the receiving node)
  answer = 7,   // pb::Answer to a request; has the same request id
  lease = 8,    // pb::LeaseRenewal, node to leader
  lease_grant = 9,  // pb::LeaseGrant, leader to node
  admin = 10,    // pb::AdminRequest (membership, transfer, snapshot), for the leader's Raft actor
  removed = 11,  // no body; notifies a node that it has left the cluster
};

/// Returns true if frames of this kind are requests, whose answers carry the same request id.
[[nodiscard]] constexpr bool is_request(frame_kind k) noexcept {
  switch (k) {
    case frame_kind::command:
    case frame_kind::planned:
    case frame_kind::query:
    case frame_kind::local:
    case frame_kind::admin:
      return true;
    case frame_kind::hello:
    case frame_kind::raft:
    case frame_kind::answer:
    case frame_kind::lease:
    case frame_kind::lease_grant:
    case frame_kind::removed:
      return false;
  }
  return false;
}

/// Flag for a compressed body (runtime/net/io/compression.hpp). Used only if both transports
/// announced support in their hellos. The transport decompresses the body, so frame handlers never
/// see the flag.
inline constexpr std::uint8_t frame_packed = 1;

/// The frame header in host representation. encode() and decode_header() convert it to and from the
/// wire format.
struct frame_header {
  frame_kind kind = frame_kind::hello;
  priority cls = priority::normal;
  std::uint8_t flags = 0;    // frame_packed; every other bit must be zero
  std::uint32_t length = 0;  // size of the body in bytes
  std::uint32_t deadline_ms =
      0;               // how long the sender still waits for an answer; 0 if it expects none
  request_id request;  // unique per sender and connection; echoed in the answer
  /// 0 means whichever node is responsible. For forwarded requests, see runtime/net/README.md.
  node_id target;

  friend bool operator==(const frame_header&, const frame_header&) = default;
};

using encoded_header = std::array<std::byte, frame_header_bytes>;

[[nodiscard]] encoded_header encode(const frame_header& h) noexcept;
/// Decodes the header in `bytes` (at least frame_header_bytes long). Returns nothing if this
/// version does not support the magic, version, kind, class or flags. The receiver must check the
/// length itself.
[[nodiscard]] std::optional<frame_header> decode_header(std::span<const std::byte> bytes) noexcept;

/// An immutable, reference-counted frame: a header and a body. The body of a received frame is one
/// slice. An outgoing frame may consist of several slices, which the transport gathers.
class frame {
 public:
  [[nodiscard]] static ref<const frame> make(frame_header header, slice body);
  /// Moves the slices out of the list. With the span overload, the caller can reuse the list's
  /// memory.
  [[nodiscard]] static ref<const frame> make(frame_header header, std::span<slice> pieces);
  [[nodiscard]] static ref<const frame> make(frame_header header, std::vector<slice> pieces);

  frame(const frame&) = delete;
  frame& operator=(const frame&) = delete;

  [[nodiscard]] const frame_header& header() const noexcept { return header_; }
  [[nodiscard]] std::span<const slice> pieces() const noexcept {
    return many_.empty() ? std::span<const slice>{&one_, 1}
                         : std::span<const slice>{many_.data(), many_.size()};
  }
  /// Returns the body of a received frame. Precondition: the body is a single slice.
  [[nodiscard]] const slice& body() const noexcept { return one_; }
  /// Returns the size of header and body in bytes, as counted on the wire and in queues.
  [[nodiscard]] std::size_t wire_size() const noexcept {
    return frame_header_bytes + header_.length;
  }
  /// Returns a frame with the same body and a new header, to forward a request. The body is shared,
  /// not copied.
  [[nodiscard]] ref<const frame> with_header(frame_header header) const;

  void add_ref() const noexcept { count_.fetch_add(1, std::memory_order_relaxed); }
  void release() const noexcept {
    if (count_.fetch_sub(1, std::memory_order_acq_rel) == 1) delete this;
  }

 private:
  frame(frame_header header, slice one, pooled_vector<slice> many) noexcept;

  // Every message allocates one frame per hop, so frames come from the block pool.
  static void* operator new(std::size_t bytes) { return block_pool::allocate(bytes); }
  static void operator delete(void* memory, std::size_t bytes) noexcept {
    block_pool::release(memory, bytes);
  }
  ~frame() = default;

  mutable std::atomic<std::uint32_t> count_{1};
  frame_header header_;
  slice one_;
  pooled_vector<slice> many_;
};

using frame_ptr = ref<const frame>;

}  // namespace blixard
