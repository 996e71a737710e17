// Compression of large frame bodies between nodes.
//
//   body of a frame with the flag `frame_packed`:
//     0          4            8
//     | raw size | zstd bytes | one zstd frame | zero padding up to raw size / 64
//
// A body is compressed only if its class is normal or low (client commands, answers, snapshots), it
// has at least 64 KiB, and it shrinks by at least an eighth. Votes, heartbeats and appends
// therefore never wait for the compressor. After a body fails to shrink, the next bodies of its
// class are skipped; their number doubles with each failure, up to 64.
//
// Input is not trusted. Sizes are checked before memory is allocated, a body may expand at most
// 64-fold (hence the padding), and it must be exactly one zstd frame of exactly the declared size.
// Limitation: the few MiB read in one event can still expand 64-fold before the lanes reject them.
// Only peers may send compressed frames; with TLS, that requires a node certificate.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>

#include "messages/frame.hpp"
#include "messages/limits.hpp"
#include "runtime/net/io/traffic.hpp"
#include "runtime/net/routing/buffer_pool.hpp"

struct ZSTD_CCtx_s;
struct ZSTD_DCtx_s;

namespace blixard::net {

class frame_compressor {
 public:
  static constexpr std::size_t header_bytes = 8;
  static constexpr std::size_t growth_max = 64;

  /// Both arguments must outlive this object. Loop thread only, like the pool.
  frame_compressor(routing::buffer_pool& pool, transport_counters& counters) noexcept
      : pool_(pool), counters_(counters) {}

  /// Returns `f` with a compressed body. Returns `f` unchanged if its body is smaller than
  /// `min_bytes`, its class is urgent, or it does not shrink.
  [[nodiscard]] frame_ptr pack(frame_ptr f, std::size_t min_bytes);

  /// Reverses pack(). Returns null if the body is malformed or would exceed `max_bytes`.
  /// Precondition: `frame_packed` is set.
  [[nodiscard]] frame_ptr unpack(const frame& f, std::size_t max_bytes);

 private:
  struct skip_state {
    std::uint32_t skip = 0;      // bodies still to be skipped
    std::uint32_t failures = 0;  // consecutive bodies that did not shrink
  };
  struct free_context {
    void operator()(ZSTD_CCtx_s* c) const noexcept;
    void operator()(ZSTD_DCtx_s* c) const noexcept;
  };

  [[nodiscard]] std::size_t compress(const frame& f, std::byte* to, std::size_t capacity);

  routing::buffer_pool& pool_;
  transport_counters& counters_;
  std::array<skip_state, priority_count> skip_by_class_{};
  std::unique_ptr<ZSTD_CCtx_s, free_context> compressor_;
  std::unique_ptr<ZSTD_DCtx_s, free_context> decompressor_;
};

}  // namespace blixard::net
