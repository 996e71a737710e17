// The transport's traffic counters, and the reasons why connections close or TLS fails. The loop
// writes the counters and the metrics scrape reads them.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

#include "messages/frame.hpp"
#include "runtime/net/routing/counter.hpp"

namespace blixard::net {

/// Marks a client request whose body was discarded for lack of memory (`length` is 0). The handler
/// must still answer it. This flag is never sent on the wire.
inline constexpr std::uint8_t frame_shed = 0x80;

/// Why a connection was closed.
enum class close_reason : std::uint8_t {
  peer_closed,        // the remote side closed cleanly, between two frames
  truncated,          // the stream ended mid-frame, or without TLS close_notify
  io_error,           // reset or other socket error
  bad_frame,          // wrong magic, version, kind, class or flags
  oversized,          // a frame exceeded the size limit
  bad_handshake,      // the hello was missing or malformed
  refused,            // hello rejected: wrong cluster, wrong node, too many connections
  handshake_timeout,  // no hello arrived in time
  unresponsive,       // pings were not answered
  send_queue_full,    // a client is not reading (for a peer, frames are dropped instead)
  idle,               // an unused bulk connection
  replaced,           // the peer's address changed, or the peer was removed
  local,              // closed by this node: close(), shutdown()
  connect_failed,     // never established
  tls_failed,         // see tls_failure
  crowded_out,        // the oldest of too many connections without a hello
  frame_timeout,      // a frame from or to a client was not completed in time
  handed_over,        // still open, but passed to another thread (see is_stream)
};
inline constexpr std::size_t close_reason_count = 18;
[[nodiscard]] std::string_view to_string(close_reason r) noexcept;

/// Why a TLS connection could not be established, or broke.
enum class tls_failure : std::uint8_t {
  plaintext,       // one side does not use TLS
  closed,          // closed during the handshake
  protocol,        // TLS 1.3 protocol error, or data corrupted in transit
  no_certificate,  // the remote side has no certificate
  expired,         // the remote certificate is expired or not yet valid
  untrusted,       // the remote certificate is from another CA, or has the wrong purpose
  wrong_identity,  // the remote certificate has an unexpected identity or key
  refused,         // the remote side rejected our certificate
};
inline constexpr std::size_t tls_failure_count = 8;
[[nodiscard]] std::string_view to_string(tls_failure f) noexcept;

struct class_traffic {
  routing::counter sent_frames;  // completely passed to the kernel (with TLS: encrypted)
  routing::counter sent_bytes;
  routing::counter received_frames;
  routing::counter received_bytes;
  routing::counter dropped_frames;  // queue full, no connection, or lost when a connection closed
  routing::counter superseded_frames;  // replaced by a newer frame before being sent
  routing::counter queued_bytes;       // not yet passed to the kernel or encrypted; exact
};

/// Counters of one transport. Writer: the loop. Readers: any thread, relaxed.
struct transport_counters {
  std::array<class_traffic, priority_count> by_class;
  std::array<routing::counter, close_reason_count> closed;
  std::array<routing::counter, tls_failure_count> tls_failures;
  routing::counter accepted;         // incoming connections
  routing::counter dialled;          // outgoing connection attempts
  routing::counter established;      // successful handshakes, in both directions
  routing::counter connections;      // open connections that completed the handshake
  routing::counter clients;          // open client connections
  routing::counter clients_max;      // the configured limit
  routing::counter accept_pauses;    // times accepting paused for lack of descriptors or memory
  routing::counter reads;            // read system calls
  routing::counter writes;           // gathered write system calls
  routing::counter copied_in_bytes;  // body bytes copied after the read
  routing::counter staged_bytes;     // bytes of headers and small slices copied for gathered writes
  routing::counter packed_frames;    // bodies sent compressed
  routing::counter packed_saved_bytes;     // bytes saved by compression
  routing::counter unpacked_frames;        // compressed bodies received
  routing::counter incompressible_frames;  // bodies that compression did not shrink enough

  [[nodiscard]] class_traffic& of(priority p) noexcept {
    return by_class[static_cast<std::size_t>(p)];
  }
  [[nodiscard]] const class_traffic& of(priority p) const noexcept {
    return by_class[static_cast<std::size_t>(p)];
  }
};

}  // namespace blixard::net
