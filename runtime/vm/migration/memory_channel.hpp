// Carries a guest's memory between two nodes, over the `memory` channel of their usual port.
//
//   QEMU ─ socket pair ─ thread ══ TLS ══ thread ─ socket pair ─ QEMU
//
// Without TLS, the two QEMUs use the connection directly.
//
// Each connection has its own thread and carries one request and one response, each encoded as a
// length and a text. QEMU's migration stream may follow, in both directions. The supervisor
// interprets and authorizes the requests.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <mutex>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/net/io/byte_stream.hpp"

namespace blixard::net {
class tls_credentials;
}

namespace blixard::vm {

using memory_response = tl::expected<std::string, error>;
/// Receives the descriptor for QEMU, on the connection's thread. It is invalid if the connection is
/// lost.
using stream_receiver = std::function<void(unique_fd)>;

struct memory_request {
  node_id from;
  std::string text;
  /// Call this once, from any thread. If a stream_receiver is passed, the memory follows a
  /// successful response.
  std::function<void(memory_response, stream_receiver)> answer;
};

class memory_channel {
 public:
  static constexpr std::size_t text_max_bytes = std::size_t{64} * 1024;
  static constexpr std::size_t connections_max = 64;  // incoming and outgoing together
  /// Timeout until the request has arrived.
  static constexpr std::uint64_t request_timeout_ms = 5'000;
  /// Timeout for a response, and for an idle stream.
  static constexpr std::uint64_t idle_timeout_ms = 60'000;

  struct settings {
    node_id self;
    std::shared_ptr<net::tls_credentials> tls;  // null disables TLS
    /// Called on a connection's thread; must not block.
    std::function<void(memory_request)> on_request;
  };
  explicit memory_channel(settings s) : settings_(std::move(s)) {}
  ~memory_channel() { stop(); }
  memory_channel(const memory_channel&) = delete;
  memory_channel& operator=(const memory_channel&) = delete;

  struct outgoing_request {
    cluster_id cluster;
    node_id to;
    std::string address;  // host:port
    std::string text;
    bool streams = false;  // the memory follows a successful response
  };
  /// Sends a request. Thread-safe; returns immediately. `done` is called once, on any thread, and
  /// gets the descriptor for QEMU if the memory follows. Errors: those from the other node;
  /// errc::connection_lost if that node is unreachable.
  void submit(outgoing_request what, std::function<void(memory_response, unique_fd)> done);
  /// Serves an incoming connection from a cluster node, after the hello. Thread-safe; returns
  /// immediately.
  void serve(node_id from, std::unique_ptr<net::byte_stream> stream);
  /// Closes all connections with `peer`. Thread-safe; returns immediately.
  void close_connections_of(node_id peer);
  /// Closes all connections and waits for their threads. Later requests are rejected.
  void stop();

 private:
  struct call;
  [[nodiscard]] worker::outcome start(node_id peer, std::function<void(call&)> work);
  void dial(call& own, const outgoing_request& what,
            const std::function<void(memory_response, unique_fd)>& done);
  void answer(call& own, std::unique_ptr<net::byte_stream> stream);

  const settings settings_;
  std::mutex mutex_;                      // protects calls_
  std::list<std::weak_ptr<call>> calls_;  // their threads own them
  worker worker_{"blixard-memory", {.threads = connections_max}};
};

}  // namespace blixard::vm
