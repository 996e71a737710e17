// Encodes and decodes Raft messages and configuration changes (messages/schema/raft.proto).
//
// Encoding avoids copying entry data. The scalar fields of a message and the header of each entry
// are written by hand into one head buffer. The output is a list of slices in which parts of that
// buffer alternate with the entries' own data slices. Concatenated, the slices form a valid
// pb::RaftMessage. Small data (codec_inline_max_bytes) is copied into the head buffer, because an
// extra gather element costs more than the copy.
//
//   [type..| e1 head] [e1 data] [e2 head] [e2 data] [rest]
//    '--- one head buffer ---'--------'------'
//
// Decoding copies nothing: the data of each entry is a sub-slice of the received body.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/entry.hpp"
#include "messages/errc.hpp"
#include "runtime/consensus/raft/message.hpp"
#include "runtime/consensus/raft/types.hpp"

namespace blixard::raft {

/// Appends to learners are split at the multiples of this power of two. Learners that lag by
/// different amounts therefore get the same blocks of entries, and the leader encodes each block
/// only once.
inline constexpr std::uint64_t learner_block_entries = 512;

/// Entry data up to this size is copied into the head buffer.
inline constexpr std::size_t codec_inline_max_bytes = 512;

/// One chunk of a snapshot: bytes [offset, offset + data.size()) of `total`. The metadata (index,
/// term, configuration) is in the message that carries the chunk.
struct snapshot_chunk {
  std::uint64_t offset = 0;
  std::uint64_t total = 0;
  slice data;
};

/// A received message. For message_type::snapshot, `chunk` holds the data, and message.snapshot
/// holds only the metadata.
struct decoded_message {
  message msg;
  snapshot_chunk chunk;
};

/// Returns the size of the head buffer that encode() needs for `m`.
[[nodiscard]] std::size_t head_size(const message& m);

/// Appends the wire form of `m` to `slices` and returns its size in bytes. `head` is an unshared
/// buffer of at least head_size(m) bytes, for example from a pool; if it is null, a buffer is
/// allocated. A snapshot is encoded as a single chunk. The caller can clear and reuse `slices` to
/// keep its capacity.
std::size_t encode(const message& m, std::vector<slice>& slices, ref<buffer> head = nullptr);

/// Like encode(), but for one chunk of a snapshot message.
std::size_t encode_chunk(const message& m, const snapshot_chunk& chunk, std::vector<slice>& slices);

/// Encodes a batch of messages to several peers. If several appends carry the same entries, the
/// entries are encoded once: the later appends share those bytes, and only their scalar fields are
/// encoded separately. Two appends carry the same entries if they agree in first index, last index,
/// last term (Log Matching Property, Raft section 5.3) and total size (a witness receives entries
/// without data). Not thread-safe.
class encoder {
 public:
  /// Returns an unshared buffer of at least the given size.
  using buffer_source = std::function<ref<buffer>(std::size_t bytes)>;

  explicit encoder(buffer_source source = &buffer::make) : source_(std::move(source)) {}

  /// Behaves like the free function encode().
  std::size_t encode(const message& m, std::vector<slice>& slices);
  /// Ends the batch and releases the cached entry bytes, except those of whole blocks.
  void forget() noexcept;
  /// Returns the number of entries encoded since construction. Shared entries count once.
  [[nodiscard]] std::uint64_t assembled() const noexcept { return assembled_; }

 private:
  struct run {
    log_index first, last;
    blixard::term last_term;
    std::size_t bytes = 0;  // entry headers plus data
    friend bool operator==(const run&, const run&) = default;
  };

  struct encoded_run {
    run of;
    std::vector<slice> slices;  // empty if nothing is cached
  };

  [[nodiscard]] const std::vector<slice>& encoded(const run& r, const std::vector<entry>& entries,
                                                  std::size_t head_bytes);
  void forget_oldest_block() noexcept;

  buffer_source source_;
  // A learner's share of a batch is the end of one block, whole blocks, and the start of another.
  std::array<encoded_run, 2> recent_;
  std::deque<encoded_run> blocks_;  // oldest first
  std::size_t block_bytes_ = 0;
  std::uint32_t idle_batches_ = 0;  // batches since a whole block was last sent
  std::uint64_t assembled_ = 0;
};

/// Decodes one message. Returns errc::invalid_argument unless the message is well-formed, its enum
/// values are known and its entries are contiguous. Skips unknown fields, as Protobuf does.
[[nodiscard]] tl::expected<decoded_message, error> decode(const slice& body);
/// Like decode(), but writes into `out` and reuses the capacity of its entry list. After an error,
/// `out` is unspecified.
[[nodiscard]] tl::expected<void, error> decode_into(const slice& body, decoded_message& out);

/// Encodes and decodes a pb::ConfChange.
[[nodiscard]] slice encode_conf_change(const conf_change& change);
[[nodiscard]] tl::expected<conf_change, error> decode_conf_change(const slice& data);

/// encode_entry_head() writes the header of a pb::Entry (the fields before the data), for the disk
/// and for proposals, and returns its length. The data follows the header verbatim. `out` must have
/// space for entry_head_max_bytes.
inline constexpr std::size_t entry_head_max_bytes = 32;
std::size_t encode_entry_head(const entry& e, std::byte* out) noexcept;
/// Decodes a pb::Entry. Its data is a sub-slice of `body`.
[[nodiscard]] tl::expected<entry, error> decode_entry(const slice& body);

/// Encodes and decodes a pb::ConfState.
[[nodiscard]] slice encode_conf_state(const conf_state& conf);
[[nodiscard]] tl::expected<conf_state, error> decode_conf_state(const slice& body);

}  // namespace blixard::raft
