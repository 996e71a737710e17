// Batches of puts and gets, and their answers, in wire form.
//
// Most of what a put costs is per frame, per log entry and per answer, so the batch is the unit of
// work. The client library joins the puts or gets that wait on a connection (pb::KvPuts and
// pb::KvGets), and the leader joins the puts of all connections into one entry. Every part of a
// node reads a lone put or get as a batch of one.
//
// Only plain puts are batched: those without a condition, and without a client and sequence. A
// batch is not a transaction. Each operation has its own outcome, and the answer that it would get
// alone.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/frame.hpp"
#include "messages/ids.hpp"
#include "messages/limits.hpp"
#include "messages/wire.hpp"

namespace blixard::batches {

/// The most operations in one log entry.
inline constexpr std::size_t operations_max = 1000;
static_assert(limits::client_outstanding_max <= operations_max);
/// A larger put travels alone, because copying it would cost more than the batch saves.
inline constexpr std::size_t put_max_bytes = 8 * limits::KiB;

/// A put or a get. The views point into the request.
struct operation {
  std::string_view encoded;  // the pb::KvPut or pb::KvGet
  std::string_view key;
  std::string_view value;
};

enum class form : std::uint8_t {
  other,  // anything else, or an unusual encoding, which is left to Protobuf
  lone,
  batch
};

/// Appends the plain puts of a command, or the gets of a query. Appends nothing if the result is
/// `other`. A batch has between 1 and operations_max operations.
[[nodiscard]] form read(frame_kind kind, std::string_view request, std::vector<operation>& out);
/// Returns the number of operations if the request is a batch, or else 0. It does not check them.
[[nodiscard]] std::size_t size_of(frame_kind kind, std::string_view request) noexcept;
/// Returns true for a query that this node may answer from its own state (pb::Query.stale).
[[nodiscard]] bool is_stale(std::string_view query) noexcept;
/// Encodes a batch.
[[nodiscard]] slice encode(frame_kind kind, std::span<const operation> all);

/// The outcome of one operation. With neither a version nor a refusal, it is a get that was left
/// out of a batch's answer for lack of space, and that the client must send again by itself.
struct key_outcome {
  std::string_view key;
  std::string_view value;
  std::uint64_t version = 0;
  std::string_view refusal;  // an encoded pb::Answer with an error
};

/// The fields that every pb::Answer has.
struct answer_head {
  log_index index;
  blixard::term term;
  node_id node;
};

/// Encodes the pb::Answer to a request of that form. Precondition: a lone one has one outcome.
[[nodiscard]] slice encode_answer(form asked, const answer_head& head,
                                  std::span<const key_outcome> all);

/// Splits the answer to a batch into the answers of its operations. If the batch was refused as a
/// whole, each gets that refusal.
class answer_reader {
 public:
  explicit answer_reader(std::string_view answer = {}) noexcept;
  /// Returns the next operation's pb::Answer, which is empty if it was left out. Returns nothing if
  /// the answer is malformed or too short.
  [[nodiscard]] std::optional<std::string_view> next() noexcept;

 private:
  std::string_view refusal_;
  wire::reader answers_;
};

}  // namespace blixard::batches
