// What the writer of a disk and a node that keeps a copy of it say to each other, once the usual
// handshake (runtime/net, channel::disk) is done.
//
//   0     1     2       3  4     8    16      24      32          36              40
//   | verb| disk| result| 0| size| op | offset| length| crc, body | crc, header  | body ... |
//
// Little-endian. Each message has a body of `size` bytes, mostly none. A reply is the request's
// header again, with a result; where that is not ok, its body says why in words. Replies come in
// any order, `op` tells which is which.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

#include "messages/errc.hpp"
#include "messages/limits.hpp"

namespace blixard::disks {

/// In brackets: body of the request; body of the reply.
enum class verb : std::uint8_t {
  // `disk` stands for a copy of `length` bytes from now on (16 bytes of its id, then the text of
  // vm.json; none). `offset`: the writer's generation. The reply has the copy's stamp, see stamp.
  open = 1,
  write = 2,      // at `offset` (bytes; none)
  zeroes = 3,     // `length` of them at `offset`
  flush = 4,      // what was written before is durable, on all disks of the connection
  read = 5,       // `length` at `offset` (none; bytes)
  checksums = 6,  // of the ranges in `length` at `offset` (none; checksum_bytes each)
  stamp = 7,      // of all disks, after a flush: generation in `offset`, the rest in `length`
  alive = 8,      // only a reply, to nothing: what was asked for takes its time
};

inline constexpr std::size_t header_bytes = 40;
inline constexpr std::size_t body_max_bytes = limits::MiB;
inline constexpr std::size_t disks_max = 16;  // that one connection writes
inline constexpr std::size_t range_bytes = 64 * limits::KiB;
inline constexpr std::size_t checksum_bytes = 16;
/// At once, so that whoever asks gets an answer within seconds from a slow disk, too.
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

/// A message and what follows it.
struct envelope {
  message head;
  std::uint32_t body_bytes = 0;
  std::uint32_t body_crc = 0;
};

using encoded_message = std::array<std::byte, header_bytes>;

/// CRC32C of a body.
[[nodiscard]] std::uint32_t crc_of(std::span<const std::byte> body) noexcept;
[[nodiscard]] encoded_message encode(const envelope& e) noexcept;
/// Nothing: not a message, damaged, or with a body above the bound. Precondition: header_bytes.
[[nodiscard]] std::optional<envelope> decode(std::span<const std::byte> bytes) noexcept;

}  // namespace blixard::disks
