// The interface through which CLI commands send requests and receive answers.
//
// The same commands run in `blixard ctl`, in a remote shell and inside a node. Outside a node, the
// port is `client::client`, which uses sockets. Inside a node, it is the REPL actor or the HTTP
// API's node_port.
//
//     runner ── submit(request, done) ──► port ──► node
//        ▲                                  │
//        └────── process() calls done ◄─────┘     poll(wait_fd, wait_ms), then process()
//
// A port belongs to one thread, which calls submit, cancel and process. `done` is called from
// inside process(), unless the request was cancelled.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <span>
#include <tl/expected.hpp>

#include "messages/buffer.hpp"
#include "messages/errc.hpp"
#include "messages/frame.hpp"

namespace blixard::client {

/// A request in wire form. The body is an encoded pb::Command, pb::Query or pb::AdminRequest,
/// depending on `kind`, and is never re-encoded.
struct request {
  frame_kind kind = frame_kind::query;
  slice body;
  node_id target;                    // 0 means whichever node is responsible
  std::uint32_t timeout_ms = 10000;  // how long the caller waits; also the frame's deadline
  bool in_order = false;  // sent after the outstanding in_order requests, on the same connection
};

/// The bytes of a pb::Answer, valid only during the callback, or a local error. If outcome_of(code)
/// is `fail`, no byte of the request was sent. With connection_lost or timeout, it may have been
/// sent.
using reply = tl::expected<std::span<const std::byte>, error>;
using reply_fn = std::function<void(const reply&)>;

/// Identifies a submitted request within one port. Never 0 and never reused.
using call_id = std::uint64_t;

class port {
 public:
  virtual ~port() = default;

  /// Starts a request without blocking. A later process() calls `done` exactly once, no more than
  /// 50 ms after request.timeout_ms if process() is called on time.
  virtual call_id submit(const request& r, reply_fn done) = 0;
  /// Ensures that the request's `done` is not called. If the request was already sent, it may still
  /// take effect.
  virtual void cancel(call_id id) = 0;
  /// Returns a descriptor that is readable when process() has work to do.
  [[nodiscard]] virtual int wait_fd() const = 0;
  /// Returns the milliseconds until process() must be called even without input, or -1 for no
  /// limit.
  [[nodiscard]] virtual int wait_ms() const = 0;
  /// Performs pending I/O without blocking, and runs the callbacks of completed requests.
  virtual void process() = 0;
  /// Returns false if the caller has all permissions, as in a node or without TLS.
  [[nodiscard]] virtual bool has_credentials() const { return false; }
};

}  // namespace blixard::client
