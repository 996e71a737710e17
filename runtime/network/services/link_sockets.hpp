// Sockets on which a node receives requests from its VMs. There is one socket per protocol,
// regardless of the number of VMs: the kernel reports each packet's input interface, and the reply
// is sent out on that interface. Per-guest rate limits are in the nftables table (filter.cpp, set
// @asking).
#pragma once

#include <netinet/in.h>
#include <sys/socket.h>

#include <cstdint>
#include <optional>
#include <set>
#include <span>
#include <string_view>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/base/text/ipv4.hpp"

namespace blixard::network {

class link_socket {
 public:
  struct packet {
    unsigned link = 0;  // ifindex of the input interface
    std::string_view bytes;
    sockaddr_storage from{};
    socklen_t from_size = 0;
  };

  // The open functions return 0 on success, or an errno value.

  /// Opens a UDP socket. `address` is the broadcast address or a host address, which need not be
  /// assigned yet.
  int open(ipv4 address, std::uint16_t port);
  /// Opens a raw socket for UDP over IPv6. It receives copies of the packets, so a server on the
  /// host can still use the port.
  int open6(std::uint16_t port);
  /// Opens an ICMPv6 socket that receives only router solicitations.
  int open_for_routers();
  void close() noexcept { fd_.reset(); }

  [[nodiscard]] int fd() const noexcept { return fd_.get(); }
  [[nodiscard]] explicit operator bool() const noexcept { return static_cast<bool>(fd_); }
  /// Returns the next packet, or nullopt if none is pending. The packet is valid until the next
  /// call.
  [[nodiscard]] std::optional<packet> next(std::span<char> buffer) const;
  /// `as` is the source address; 0 means the interface's address.
  void send(unsigned link, const sockaddr_in& to, std::string_view bytes, ipv4 as) const;
  void send(unsigned link, const sockaddr_in6& to, std::string_view bytes) const;

 private:
  int create_socket(int family, int type, int protocol);
  template <class Address, class Information>
  void send_with_info(int level, int kind, const Information& by, const Address& to,
                      std::string_view bytes) const;

  unique_fd fd_;
  std::uint16_t raw_port_ = 0;  // set by open6(), where this class parses and builds the UDP header
};

/// Joins the all-routers and DHCPv6-servers multicast groups on VM interfaces. The memberships are
/// spread over several sockets, because the kernel limits the memory for them per socket.
class group_members {
 public:
  static constexpr std::size_t links_per_socket = 100;

  void join(unsigned link);
  void leave(unsigned link);
  /// Returns the number of sockets.
  [[nodiscard]] std::size_t size() const noexcept { return sockets_.size(); }

 private:
  struct member {
    unique_fd fd;
    std::set<unsigned> links;
  };
  std::vector<member> sockets_;
};

}  // namespace blixard::network
