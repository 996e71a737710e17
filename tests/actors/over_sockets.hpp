// Helpers for running a node's actors on a real event loop and transport, and a client for them.
#pragma once

#include <fcntl.h>
#include <gtest/gtest.h>
#include <poll.h>
#include <sys/socket.h>

#include <atomic>
#include <thread>

#include "actors/hosted.hpp"
#include "runtime/net/io/socket.hpp"
#include "runtime/net/transport/handshake.hpp"
#include "runtime/net/transport/transport.hpp"
#include "tests/actors/stubs.hpp"

namespace blixard::actors::test {

class sharing_config : public caf::actor_system_config {
 public:
  sharing_config() {
    set("scheduler.policy", caf::atom("sharing"));
    set("scheduler.max-threads", std::size_t{1});
  }
};

inline net::transport_config config_of(std::uint64_t id) {
  net::transport_config c;
  c.self = node_id{id};
  c.cluster = cluster_id{7};
  c.bind = net::address::loopback(0);
  c.ping_interval_ms = 100'000;
  return c;
}

/// A client with blocking I/O.
class client {
 public:
  explicit client(const net::address& to) : fd_(*net::start_connect(to)) {
    pollfd p{fd_.get(), POLLOUT, 0};
    (void)::poll(&p, 1, 10'000);
    ::fcntl(fd_.get(), F_SETFL, 0);
    const timeval timeout{10, 0};  // a missing answer fails the test instead of hanging it
    ::setsockopt(fd_.get(), SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    send(*net::encode_hello({}));
    receive();
  }
  void send(const frame& f) {
    const auto h = encode(f.header());
    std::string bytes(reinterpret_cast<const char*>(h.data()), h.size());
    for (const auto& p : f.pieces()) bytes += p.text();
    EXPECT_EQ(::send(fd_.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL),
              static_cast<ssize_t>(bytes.size()));
  }
  frame_header receive(std::string* body_of = nullptr) {
    encoded_header raw{};
    EXPECT_EQ(::recv(fd_.get(), raw.data(), raw.size(), MSG_WAITALL),
              static_cast<ssize_t>(raw.size()));
    const auto h = decode_header(raw).value_or(frame_header{});
    std::string body(h.length, '\0');
    if (h.length != 0) (void)::recv(fd_.get(), body.data(), body.size(), MSG_WAITALL);
    if (body_of != nullptr) *body_of = std::move(body);
    return h;
  }

 private:
  unique_fd fd_;
};

/// Runs `what` on the loop, from another thread, and waits until it is done.
template <class F>
void run_on(net::loop& loop, F&& what) {
  std::atomic<bool> done{false};
  loop.post([&] {
    what();
    done = true;
  });
  while (!done) std::this_thread::yield();
}

/// Stops hosted actors. The loop must not be running on another thread; this function runs it.
template <class... Actors>
void end_hosted(caf::actor_system& system, net::loop& loop, const Actors&... all) {
  (post<caf::message_priority::high>(
       caf::actor_cast<caf::actor>(all),
       caf::exit_msg{all->address(), caf::exit_reason::user_shutdown}),
   ...);
  while (system.registry().running() > 0) {
    loop.stop();
    loop.run();
  }
}

}  // namespace blixard::actors::test
