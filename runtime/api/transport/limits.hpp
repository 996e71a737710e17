// The HTTP server's limits and counters.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>

#include "messages/limits.hpp"

namespace blixard::api {

struct server_limits {
  std::size_t connections_max = 2048;  // at the limit, the longest-idle one is closed
  std::size_t head_max_bytes = 16 * limits::KiB;
  std::size_t body_max_bytes = 4 * limits::MiB;
  std::size_t login_max_bytes = 16 * limits::KiB;    // a body that is read before authentication
  std::size_t bodies_max_bytes = 32 * limits::MiB;   // all incomplete request bodies
  std::size_t answers_max_bytes = 32 * limits::MiB;  // all responses not yet sent
  std::uint64_t head_ms = 10'000;                    // from its first byte, or from the accept
  std::uint64_t body_ms = 20'000;
  std::uint64_t answer_ms = 30'000;  // to send a response, or one chunk of a stream
  std::uint64_t idle_ms = 60'000;    // between two requests
  std::uint64_t drain_ms = 2'000;    // for the client to close after the last response
  std::uint64_t tick_ms = 500;       // resolution of these timeouts
  bool closes_readers_last = false;  // at connections_max, spares those that receive a response

  /// The remaining connections are reserved for short requests.
  [[nodiscard]] std::size_t streams_max() const noexcept { return connections_max * 3 / 4; }
  /// For the items of all long responses that are being sent. The last one may exceed it.
  [[nodiscard]] std::size_t lists_max_bytes() const noexcept { return 2 * answers_max_bytes; }
};

/// The limits on the metrics address. Each connection holds at most one page.
inline constexpr server_limits metrics_limits{.connections_max = 64,
                                              .head_max_bytes = 8 * limits::KiB,
                                              .answers_max_bytes = SIZE_MAX / 2,
                                              .head_ms = 5'000,
                                              .answer_ms = 10'000,
                                              .drain_ms = 1'000,
                                              .closes_readers_last = true};

/// Written by the server thread; any thread may read.
struct server_counters {
  std::atomic<std::uint64_t> connections{0};
  std::atomic<std::uint64_t> requests{0};
  std::atomic<std::uint64_t> dropped{0};  // connections closed for being slow, or at a limit
};

}  // namespace blixard::api
