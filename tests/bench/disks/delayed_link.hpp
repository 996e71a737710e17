// A TCP proxy on the loopback interface that adds a round-trip time, because netem needs root and
// is missing from many kernels. It delays only the replies, and does not limit their bandwidth.
#pragma once

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>

#include <chrono>
#include <deque>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "messages/check.hpp"
#include "messages/limits.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/base/os/clocks.hpp"

namespace blixard::bench {

class delayed_link {
 public:
  delayed_link(std::uint16_t target_port, std::chrono::microseconds round_trip)
      : target_(loopback(target_port)), delay_ns_(to_ns(round_trip)) {
    auto* const name = reinterpret_cast<sockaddr*>(&own_);
    socklen_t size = sizeof own_;
    CHECK(::bind(listener_.get(), name, size) == 0 && ::listen(listener_.get(), 16) == 0 &&
          ::getsockname(listener_.get(), name, &size) == 0);
    acceptor_ = std::jthread{[this](const std::stop_token& stop) { accept_all(stop); }};
  }

  [[nodiscard]] std::uint16_t port() const { return ntohs(own_.sin_port); }

 private:
  static constexpr std::uint64_t idle_ns = 50'000'000;

  static sockaddr_in loopback(std::uint16_t port) {
    return {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
  }

  static bool is_readable(const unique_fd& fd, std::uint64_t within_ns) {
    pollfd wanted{.fd = fd.get(), .events = POLLIN};
    const timespec timeout{.tv_nsec = static_cast<long>(within_ns)};
    return ::ppoll(&wanted, 1, &timeout, nullptr) > 0;
  }

  static void copy(const std::stop_token& stop, const unique_fd& from, const unique_fd& to,
                   std::uint64_t delay_ns) {
    const int on = 1;
    ::setsockopt(to.get(), IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    std::deque<std::pair<std::uint64_t, std::string>> waiting;  // each with the time to send it
    std::vector<char> block(256 * limits::KiB);
    while (!stop.stop_requested()) {
      const auto now = monotonic_ns();
      for (; !waiting.empty() && waiting.front().first <= now; waiting.pop_front()) {
        const auto& bytes = waiting.front().second;
        (void)::send(to.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
      }
      if (!is_readable(from, waiting.empty() ? idle_ns : waiting.front().first - now)) continue;
      const auto size = ::recv(from.get(), block.data(), block.size(), 0);
      if (size <= 0) break;
      waiting.emplace_back(monotonic_ns() + delay_ns,
                           std::string(block.data(), block.data() + size));
    }
    ::shutdown(to.get(), SHUT_RDWR);
  }

  void accept_all(const std::stop_token& stop) {
    std::vector<std::jthread> connections;
    while (!stop.stop_requested())
      if (is_readable(listener_, idle_ns))
        connections.emplace_back(
            [this, &stop, client = unique_fd{::accept4(listener_.get(), {}, {}, SOCK_CLOEXEC)}] {
              const unique_fd server{::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)};
              if (::connect(server.get(), reinterpret_cast<sockaddr*>(&target_), sizeof target_) !=
                  0)
                return;
              const std::jthread replies{[&] { copy(stop, server, client, delay_ns_); }};
              copy(stop, client, server, 0);
            });
  }

  sockaddr_in target_;
  const std::uint64_t delay_ns_;
  sockaddr_in own_ = loopback(0);
  const unique_fd listener_{::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)};
  std::jthread acceptor_;
};

}  // namespace blixard::bench
