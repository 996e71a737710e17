// The way from the server's thread into the node, for one caller.
//
//   server's loop ── request ──► I/O loop: transport::receive_inner ─► the router's door
//                 ◄── answer ───           inner_client::take
//
// To the node it is a client's connection with that address and that proof. So rights, credits and
// the slow lane are those of every client, and nothing here speaks as the node.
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

/// What all ports of a server share. It and `own` outlive `io`.
struct node_door {
  net::loop& own;
  net::loop& of_io;
  net::transport& io;
  const std::size_t waiting_max_bytes;  // beyond it the node makes no more answers to reads
  /// Of answers between the two loops, and in the server's connections. Both threads add.
  std::atomic<std::size_t> waiting_bytes{0};
};

/// Lives on the server's loop, which calls what is done: it needs no polling.
class node_port final : public client::port {
 public:
  /// `on_answered`: after each `done`.
  node_port(node_door& door, const net::address& remote, const std::optional<net::proof>& shown,
            std::function<void()> on_answered);
  ~node_port() override;
  node_port(const node_port&) = delete;
  node_port& operator=(const node_port&) = delete;

  client::call_id submit(const client::request& r, client::reply_fn done) override;
  void cancel(client::call_id id) override;
  [[nodiscard]] int wait_fd() const override { return -1; }
  [[nodiscard]] int wait_ms() const override { return -1; }
  /// Ends what the node should have answered long ago: its loop hangs.
  void process() override;

 private:
  struct calls;
  class link;
  node_door& door_;
  const std::shared_ptr<calls> calls_;
  const std::shared_ptr<link> link_;
};

}  // namespace blixard::api
