// What the server takes at most, and what it counts.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>

#include "messages/limits.hpp"

namespace blixard::api {

struct server_limits {
  std::size_t connections_max = 2048;  // one more takes the place of the one that is idle longest
  std::size_t head_max_bytes = 16 * limits::KiB;
  std::size_t body_max_bytes = 4 * limits::MiB;
  std::size_t bodies_max_bytes = 32 * limits::MiB;   // of all requests that are not complete
  std::size_t answers_max_bytes = 32 * limits::MiB;  // that clients have not taken yet
  std::uint64_t head_ms = 10'000;                    // from its first byte, or from connecting
  std::uint64_t body_ms = 20'000;
  std::uint64_t answer_ms = 30'000;  // to take an answer, or a piece of a stream
  std::uint64_t idle_ms = 60'000;    // between two requests
  std::uint64_t tick_ms = 500;       // how exact these are

  /// The rest is for requests that end.
  [[nodiscard]] std::size_t streams_max() const noexcept { return connections_max * 3 / 4; }
};

/// One writer, the server's thread; any thread may read.
struct server_counters {
  std::atomic<std::uint64_t> connections{0};
  std::atomic<std::uint64_t> requests{0};
  std::atomic<std::uint64_t> dropped{0};  // too slow, or to make room
};

}  // namespace blixard::api
