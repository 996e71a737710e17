// Carries one caller's requests from the HTTP server's thread into the node.
//
//   server's loop ── request ──► I/O loop: transport::receive_in_process ─► authenticator
//                 ◄── answer ───           the in_process_client
//
// The node sees an ordinary client connection with the caller's address and credentials. The same
// permissions, flow control and throttling apply as for any client; the API never acts with the
// node's identity.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "runtime/client/port.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/net/transport/transport.hpp"

namespace blixard::api {

/// State shared by all ports of a server. This object and the server's loop must outlive `io`.
struct node_gateway {
  net::loop& server_loop;
  net::loop& io_loop;
  net::transport& io;
  const std::size_t waiting_max_bytes;  // above this, the node stops answering reads
  /// Bytes of answers in transit between the two loops or buffered in connections. Both threads
  /// update it.
  std::atomic<std::size_t> waiting_bytes{0};
};

/// Lives on the server's loop, which runs the callbacks, so this port needs no polling.
class node_port final : public client::port {
 public:
  /// `on_answered` is called after each `done`.
  node_port(node_gateway& gateway, const net::address& remote,
            const std::optional<net::proof>& credentials, std::function<void()> on_answered);
  ~node_port() override;
  node_port(const node_port&) = delete;
  node_port& operator=(const node_port&) = delete;

  client::call_id submit(const client::request& r, client::reply_fn done) override;
  void cancel(client::call_id id) override;
  [[nodiscard]] int wait_fd() const override { return -1; }
  [[nodiscard]] int wait_ms() const override { return -1; }
  /// Fails the requests that are long past their deadline, which means that the node's loop is
  /// stuck.
  void process() override;

 private:
  struct calls;
  class link;
  node_gateway& gateway_;
  const std::shared_ptr<calls> calls_;
  const std::shared_ptr<link> link_;
};

}  // namespace blixard::api
