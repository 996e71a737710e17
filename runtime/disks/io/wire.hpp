// The protocol between the writer of a disk and a node that stores a replica. It starts after the
// usual handshake (runtime/net, channel::disk).
//
//   0     1     2       3  4     8    16      24      32          36              40
//   | verb| disk| result| 0| size| op | offset| length| crc, body | crc, header  | body ... |
//
// Integers are little-endian. The body has `size` bytes and is often empty. A reply repeats the
// request's header with `result` set; on an error, its body is the error message. Replies may
// arrive in any order and are matched by `op`.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

#include "messages/errc.hpp"
#include "messages/limits.hpp"
#include "runtime/disks/files/checksums.hpp"

namespace blixard::disks {

/// The message types. Requests and replies have no body unless one is mentioned.
enum class verb : std::uint8_t {
  // Opens a replica of `length` bytes under the index `disk`. The body is the 16-byte disk UUID
  // followed by the contents of vm.json. `offset` is the writer's generation. The reply carries the
  // replica's stamp, encoded as for `stamp`. Its body is one byte of `feature` bits.
  open = 1,
  write = 2,   // writes the body at `offset`
  zeroes = 3,  // zeroes `length` bytes at `offset`
  flush = 4,   // makes all earlier writes durable, on all disks of the connection
  read = 5,    // reads `length` bytes at `offset` into the reply's body
  /// Hashes the ranges in `length` bytes at `offset`. The reply's body has checksum_bytes for each
  /// range. The reply's `offset` is where the next data after these ranges begins, so that holes
  /// need no requests.
  checksums = 6,
  /// Flushes and then stamps all disks. `offset` is the generation, `length` holds the basis and
  /// condition (stamp.hpp).
  stamp = 7,
  alive = 8,  // sent only by the server, unrequested, while a request is slow
  /// Sets the mark `offset` in the disk's change map, unless it is 0, and then saves the map.
  mark = 9,
  /// The body has marks, newest first. The reply's `offset` is the first of them that the replica
  /// has, and its body the runs that have changed since (change_file.hpp). If there is no such
  /// mark, `offset` is 0, and the body may say why.
  changes = 10,
  /// The body continues the changes for the next `keep`, as from range_set::words().
  kept_changes = 11,
  /// Keeps the mark `offset` (kept_marks.hpp), in order with the writes. `length` is the mark to
  /// spare. The next `mark` saves it.
  keep = 12,
  // For these two, the reply's `length` is 1 for yes, and otherwise 0.
  is_unchanged = 13,  // has range `length` not been written since the kept mark `offset`?
  /// Rewrites the range at `offset` with the body, in order with the writes, if it is as
  /// replication::repair::damaged in `length` says.
  repair = 14,
  /// The body is the part at `offset` of the stored checksums, and empty at their end. The reply's
  /// `length` is 1 if the next part is wanted.
  store_checksums = 15,
  /// Like `read`, for the disk whose UUID is the body, which need not be open. The reply's `offset`
  /// is the generation of its stamp, or 0 unless it is complete.
  peek = 16,
};

namespace feature {
inline constexpr std::byte change_maps{1};  // always set; the guards of 0.10.0 test it
}  // namespace feature

inline constexpr std::size_t header_bytes = 40;
inline constexpr std::size_t body_max_bytes = limits::MiB;
inline constexpr std::size_t disks_max = 16;  // per connection
/// Checksums per request. Limited so that even a slow disk replies within seconds.
inline constexpr std::size_t checksums_max = 256;
static_assert(checksums_max * checksum_bytes <= body_max_bytes);

struct message {
  verb what = verb::alive;
  std::uint8_t disk = 0;
  errc result = errc::ok;
  std::uint64_t op = 0;
  std::uint64_t offset = 0;
  std::uint64_t length = 0;
  friend bool operator==(const message&, const message&) = default;
};

/// A message header with the size and checksum of its body.
struct envelope {
  message head;
  std::uint32_t body_bytes = 0;
  std::uint32_t body_crc = 0;
};

using encoded_message = std::array<std::byte, header_bytes>;

/// Returns the CRC32C of a body.
[[nodiscard]] std::uint32_t crc_of(std::span<const std::byte> body) noexcept;
[[nodiscard]] encoded_message encode(const envelope& e) noexcept;
/// Returns nothing if the header is invalid or corrupt, or the body exceeds body_max_bytes.
/// Precondition: `bytes` holds at least header_bytes.
[[nodiscard]] std::optional<envelope> decode(std::span<const std::byte> bytes) noexcept;

}  // namespace blixard::disks
