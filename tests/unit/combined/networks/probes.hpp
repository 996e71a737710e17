// Opens many TCP, UDP and ICMP connections between network namespaces at once, and tells which of
// them get a reply.
#pragma once

#include <netdb.h>
#include <netinet/in.h>

#include <cstring>
#include <map>
#include <string>
#include <vector>

#include "tests/unit/network/namespaces.hpp"

namespace blixard::lan_tests {

class socket_address {
 public:
  socket_address(const std::string& address, int port) {
    addrinfo hints{};
    hints.ai_flags = AI_NUMERICHOST;
    addrinfo* found = nullptr;
    EXPECT_EQ(::getaddrinfo(address.c_str(), std::to_string(port).c_str(), &hints, &found), 0)
        << address;
    if (found == nullptr) return;
    size = found->ai_addrlen;
    std::memcpy(&storage_, found->ai_addr, size);
    ::freeaddrinfo(found);
  }
  [[nodiscard]] const sockaddr* get() const { return reinterpret_cast<const sockaddr*>(&storage_); }
  [[nodiscard]] bool is_6() const { return storage_.ss_family == AF_INET6; }
  socklen_t size = 0;

 private:
  sockaddr_storage storage_{};
};

struct probe {
  const network::net_namespace* where = nullptr;
  std::string from;  // the source address
  std::string to;
  std::string protocol = "tcp";
  int port = 0;
};

/// Servers that accept TCP connections and echo UDP datagrams, and clients that probe them.
class prober {
 public:
  void serve(const network::net_namespace& where, const std::string& address, int port) {
    for (const auto* protocol : {"tcp", "udp"}) {
      auto fd = open({&where, address, {}, protocol, 0}, port);
      const bool is_tcp = ::listen(fd.get(), 1000) == 0;
      servers_.push_back({std::move(fd), is_tcp, address});
    }
  }

  /// Tries each probe once, from a new port. Waits up to `limit` for those that are `expected` to
  /// succeed, and then a little for the others.
  std::vector<bool> run(const std::vector<probe>& probes, const std::vector<bool>& expected,
                        std::chrono::milliseconds limit) {
    std::vector<unique_fd> clients;
    for (const auto& p : probes) {
      const auto& fd = clients.emplace_back(open(p, 0));
      const socket_address to{p.to, p.port};
      (void)::connect(fd.get(), to.get(), to.size);
      const std::array<std::uint8_t, 8> echo_request{
          static_cast<std::uint8_t>(to.is_6() ? 128 : 8)};
      if (p.protocol != "tcp") ::send(fd.get(), echo_request.data(), echo_request.size(), 0);
      if (clients.size() % 50 == 0) answer();
    }
    std::vector<bool> out(probes.size());
    const auto until = std::chrono::steady_clock::now() + limit;
    for (int extra_rounds = 5; extra_rounds > 0; ::poll(nullptr, 0, 10)) {
      answer();
      bool is_complete = true;
      for (std::size_t i = 0; i < probes.size(); ++i) {
        out[i] = out[i] || has_reply(clients[i], probes[i]);
        is_complete = is_complete && (out[i] || !expected[i]);
      }
      if (is_complete || std::chrono::steady_clock::now() > until) --extra_rounds;
    }
    return out;
  }
  bool succeeds(const probe& one) { return run({one}, {true}, std::chrono::milliseconds{500})[0]; }

  /// The number of TCP connections that each server address has accepted.
  std::map<std::string, int> accepted;

 private:
  struct server {
    unique_fd fd;
    bool is_tcp;
    std::string address;
  };

  static unique_fd open(const probe& p, int port) {
    const socket_address own{p.from, port};
    const int icmp = own.is_6() ? int{IPPROTO_ICMPV6} : int{IPPROTO_ICMP};
    auto fd = p.where->in([&] {
      return unique_fd{
          ::socket(own.is_6() ? AF_INET6 : AF_INET,
                   (p.protocol == "tcp" ? SOCK_STREAM : SOCK_DGRAM) | SOCK_NONBLOCK | SOCK_CLOEXEC,
                   p.protocol == "icmp" ? icmp : 0)};
    });
    // A repeated port would continue an earlier connection.
    static int next_port = 0;
    const socket_address bound{p.from, port != 0 ? port : 1024 + next_port++ % 60'000};
    const linger reset{1, 0};
    if (port == 0) ::setsockopt(fd.get(), SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    EXPECT_EQ(::bind(fd.get(), bound.get(), bound.size), 0) << p.from << " " << p.protocol;
    return fd;
  }

  static bool has_reply(const unique_fd& fd, const probe& p) {
    sockaddr_storage peer{};
    socklen_t size = sizeof peer;
    if (p.protocol == "tcp")
      return ::getpeername(fd.get(), reinterpret_cast<sockaddr*>(&peer), &size) == 0;
    return ::recv(fd.get(), &peer, sizeof peer, 0) > 0;
  }

  void answer() {
    for (const auto& s : servers_) {
      std::array<char, 64> data{};
      sockaddr_storage storage{};
      auto* peer = reinterpret_cast<sockaddr*>(&storage);
      for (socklen_t size = sizeof storage; !s.is_tcp; size = sizeof storage) {
        const auto n = ::recvfrom(s.fd.get(), data.data(), data.size(), 0, peer, &size);
        if (n <= 0) break;
        ::sendto(s.fd.get(), data.data(), static_cast<std::size_t>(n), 0, peer, size);
      }
      while (s.is_tcp && unique_fd{::accept4(s.fd.get(), nullptr, nullptr, SOCK_CLOEXEC)})
        ++accepted[s.address];
    }
  }

  std::vector<server> servers_;
};

}  // namespace blixard::lan_tests
