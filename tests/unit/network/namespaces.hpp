// Helpers that simulate hosts and guests with network namespaces. The test's thread enters a
// namespace only for the duration of a call; threads that it starts during the call stay in that
// namespace.
#pragma once

#include <arpa/inet.h>
#include <fcntl.h>
#include <gtest/gtest.h>
#include <poll.h>
#include <sched.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <chrono>
#include <future>
#include <string>

#include "messages/unique_fd.hpp"
#include "runtime/network/plan/tools.hpp"

namespace blixard::network {

inline std::string shell(const std::string& line) {
  return run_tool({find_tool("sh"), "-c", line}).output;
}

/// Even root may not, in a container.
inline bool may_create_namespaces() {
  return std::async(std::launch::async, [] { return ::unshare(CLONE_NEWNET) == 0; }).get();
}
inline constexpr const char* no_namespaces = "network namespaces are not permitted";

class net_namespace {
 public:
  net_namespace() {
    const auto before = current();
    EXPECT_EQ(::unshare(CLONE_NEWNET), 0);
    space_ = current();
    shell("ip link set lo up");
    ::setns(before.get(), CLONE_NEWNET);
  }

  /// Returns a path to the namespace, for use with `ip link ... netns`.
  [[nodiscard]] std::string path() const {
    return "/proc/" + std::to_string(::getpid()) + "/fd/" + std::to_string(space_.get());
  }
  template <class What>
  auto in(What what) const {
    struct visit {
      unique_fd before = current();
      ~visit() { ::setns(before.get(), CLONE_NEWNET); }
    } now;
    ::setns(space_.get(), CLONE_NEWNET);
    return what();
  }
  std::string tool(const std::string& line) const {
    return in([&] { return shell(line); });
  }

 private:
  static unique_fd current() {
    return unique_fd{::open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC)};
  }
  unique_fd space_;
};

template <class Holds>
void eventually(const std::string& what, Holds holds) {
  const auto until = std::chrono::steady_clock::now() + std::chrono::seconds{60};
  while (!holds()) {
    ASSERT_LT(std::chrono::steady_clock::now(), until) << what;
    ::poll(nullptr, 0, 10);
  }
}

/// A UDP socket in a namespace, bound to the given IPv4 or IPv6 address. With `shares`, other
/// sockets may bind the same port.
class udp_endpoint {
 public:
  explicit udp_endpoint(const net_namespace& where, const std::string& address = "0.0.0.0",
                        std::uint16_t port = 0, bool shares = false) {
    const auto own = to(address, port);
    where.in([&] {
      fd_ = unique_fd{::socket(own.ss_family, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0)};
    });
    const int is_on = shares ? 1 : 0;
    ::setsockopt(fd_.get(), SOL_SOCKET, SO_REUSEADDR, &is_on, sizeof is_on);
    // A child that another thread has just forked holds closed sockets open until it calls exec.
    eventually("port " + std::to_string(port) + " of " + address + " can be bound", [&] {
      return ::bind(fd_.get(), reinterpret_cast<const sockaddr*>(&own), sizeof own) == 0;
    });
  }
  void send_to(const std::string& text, const std::string& address, std::uint16_t port) const {
    const auto there = to(address, port);
    ::sendto(fd_.get(), text.data(), text.size(), 0, reinterpret_cast<const sockaddr*>(&there),
             sizeof there);
  }
  /// Returns all datagrams received since the last call, each followed by a space.
  [[nodiscard]] std::string received() const {
    std::string out;
    std::array<char, 2048> one{};
    for (ssize_t n = 0; (n = ::recv(fd_.get(), one.data(), one.size(), 0)) > 0;)
      out.append(one.data(), static_cast<std::size_t>(n)) += ' ';
    return out;
  }
  /// Consumes the next datagram and returns its sender's IPv4 address, or an empty string if there
  /// is none.
  [[nodiscard]] std::string next_from() const {
    char one = 0;
    sockaddr_in from{};
    socklen_t size = sizeof from;
    std::array<char, INET_ADDRSTRLEN> text{};
    if (::recvfrom(fd_.get(), &one, 1, 0, reinterpret_cast<sockaddr*>(&from), &size) <= 0)
      return {};
    return ::inet_ntop(AF_INET, &from.sin_addr, text.data(), text.size());
  }

 private:
  static sockaddr_storage to(const std::string& address, std::uint16_t port) {
    sockaddr_storage out{};
    auto& four = reinterpret_cast<sockaddr_in&>(out);
    four.sin_port = htons(port);  // the port has the same offset in sockaddr_in6
    out.ss_family = address.find(':') == std::string::npos ? AF_INET : AF_INET6;
    if (out.ss_family == AF_INET)
      ::inet_pton(AF_INET, address.c_str(), &four.sin_addr);
    else
      ::inet_pton(AF_INET6, address.c_str(), &reinterpret_cast<sockaddr_in6&>(out).sin6_addr);
    return out;
  }
  unique_fd fd_;
};

}  // namespace blixard::network
