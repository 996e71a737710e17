// The byte format of a log segment: one header, followed by records. README.md is the normative
// description.
//
// A record's checksum covers the whole record. Three more fields tie the record to its position:
// - The segment's incarnation. A recycled file still contains older records, and a client's value
//   may contain bytes that look like a record.
// - The checksum of the previous record.
// - How far the log was durable when the record was written. If unreadable data precedes a valid
//   record, this mark shows whether the data was lost in a power failure (and never acknowledged)
//   or was damaged later.
#pragma once

#include <array>
#include <compare>
#include <cstdint>
#include <optional>
#include <span>
#include <string>

#include "messages/check.hpp"
#include "messages/ids.hpp"
#include "messages/limits.hpp"

namespace blixard::storage {

/// A position in the log: a segment and a byte offset. It grows with every write, even if the index
/// goes back.
struct wal_position {
  std::uint64_t segment = 0;  // sequence number, from 1
  std::uint64_t offset = 0;   // below 4 GiB

  [[nodiscard]] constexpr std::uint64_t packed() const noexcept { return segment << 32 | offset; }
  [[nodiscard]] static constexpr wal_position unpack(std::uint64_t v) noexcept {
    return {v >> 32, v & 0xFFFFFFFF};
  }
  friend constexpr auto operator<=>(const wal_position&, const wal_position&) noexcept = default;
};

inline constexpr std::size_t segment_header_bytes = limits::sector_bytes;
inline constexpr std::size_t record_header_bytes = 48;
inline constexpr std::size_t record_align = 8;
inline constexpr std::uint32_t record_magic = 0x52584C42;  // "BLXR"
inline constexpr std::uint64_t segment_max_bytes = std::uint64_t{2} << 30;
/// Maximum payload of one record. Far larger than any command; it guards against a damaged length
/// field.
inline constexpr std::size_t record_max_payload = 64 * limits::MiB;
static_assert(limits::command_max_bytes < record_max_payload);
static_assert(segment_header_bytes % record_align == 0 && record_header_bytes % record_align == 0);

enum class record_type : std::uint8_t {
  normal = 1,    // an entry of the Raft log
  conf = 2,      // an entry that changes the configuration
  snapshot = 3,  // a snapshot was installed; the log restarts after (index, term); no payload
};

/// Returns a segment's incarnation, which distinguishes its records from those of earlier uses of
/// the file and from anything that a client could forge. Each record stores the low half; the high
/// half is the initial value of its checksum. `salt` is the data directory's secret salt, or 0 for
/// format 1, which has none.
[[nodiscard]] std::uint64_t incarnation_of(std::uint64_t salt, std::uint64_t sequence) noexcept;

/// The fixed part of a record, in host representation.
struct record_header {
  std::uint32_t length = 0;  // payload size, without padding
  record_type type = record_type::normal;
  std::uint64_t incarnation = 0;  // the segment's incarnation_of()
  std::uint32_t previous = 0;     // checksum of the previous record, even across segments
  log_index index;
  blixard::term term;
  wal_position durable;  // the log was durable up to here when the record was written
};

/// The fixed part of a segment, in host representation.
struct segment_header {
  std::uint64_t sequence = 0;
  node_id node;
  wal_position end;            // end of the log in the previous segment; later bytes are ignored
  std::uint32_t previous = 0;  // checksum of the last record in the previous segment
  log_index last_index;        // last index of the log before this segment
  blixard::term last_term;
};

[[nodiscard]] constexpr std::size_t padded(std::size_t payload) noexcept {
  return (payload + record_align - 1) & ~(record_align - 1);
}
[[nodiscard]] constexpr std::uint64_t record_bytes(std::size_t payload) noexcept {
  return record_header_bytes + padded(payload);
}

/// Writes the header of a record with `payload` to `at`. Returns the checksum, which the next
/// record stores as `previous`.
std::uint32_t encode_record(std::byte* at, const record_header& head,
                            std::span<const std::byte> payload) noexcept;

/// Decodes the record_header_bytes at `at`. Checks only the magic number, type and incarnation.
[[nodiscard]] std::optional<record_header> decode_record(const std::byte* at,
                                                         std::uint64_t incarnation) noexcept;
/// Returns the checksum stored in a record header.
[[nodiscard]] std::uint32_t stored_checksum(const std::byte* at) noexcept;
/// Computes the checksum of a record's header, payload and padding. `at` must point to
/// record_bytes(head.length) bytes.
[[nodiscard]] std::uint32_t record_checksum(const std::byte* at,
                                            const record_header& head) noexcept;

using segment_header_block = std::array<std::byte, segment_header_bytes>;
[[nodiscard]] segment_header_block encode_segment(const segment_header& head) noexcept;

enum class segment_state : std::uint8_t {
  valid,
  foreign,  // no valid header for this sequence number: a spare or recycled file, or damage
  too_new,
};
struct decoded_segment {
  segment_state state = segment_state::foreign;
  segment_header head;
};
[[nodiscard]] decoded_segment decode_segment(std::span<const std::byte> block,
                                             std::uint64_t expected_sequence) noexcept;

/// Converts between a sequence number and a file name: 42 is "000000000000002a.wal".
[[nodiscard]] std::string segment_name(std::uint64_t sequence);
[[nodiscard]] std::optional<std::uint64_t> segment_sequence(const std::string& name) noexcept;

}  // namespace blixard::storage
