// What a node hears at the links of its VMs: one socket for each kind of question, whatever the
// number of VMs. The kernel says at which link a packet has come, and sends the answer back there.
// That one guest does not take the room of the others is the filter's part (filter.cpp, @asking).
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
    unsigned link = 0;  // its number
    std::string_view bytes;
    sockaddr_storage from{};
    socklen_t from_size = 0;
  };

  // Answers: the error's number; 0: it is open.

  /// UDP; `address`: of this host, there or not yet, or that of broadcasts.
  int open(ipv4 address, std::uint16_t port);
  /// UDP, by a raw socket. It gets copies, so a server of the host keeps the port and its packets.
  int open6(std::uint16_t port);
  /// Of ICMPv6 only who looks for a router.
  int open_for_routers();
  void close() noexcept { fd_.reset(); }

  [[nodiscard]] int fd() const noexcept { return fd_.get(); }
  [[nodiscard]] explicit operator bool() const noexcept { return static_cast<bool>(fd_); }
  /// Valid until the next one is taken. Nothing: there is none.
  [[nodiscard]] std::optional<packet> next(std::span<char> buffer) const;
  /// `as`: the address that it comes from; 0: that of the link.
  void send(unsigned link, const sockaddr_in& to, std::string_view bytes, ipv4 as) const;
  void send(unsigned link, const sockaddr_in6& to, std::string_view bytes) const;

 private:
  int begin(int family, int type, int protocol);
  template <class Address, class Information>
  void send_by(int level, int kind, const Information& by, const Address& to,
               std::string_view bytes) const;

  unique_fd fd_;
  std::uint16_t raw_port_ = 0;  // of open6(): the heads of UDP are ours to read and write
};

/// The links at which this host hears what goes to all its routers and servers for DHCPv6. A socket
/// is a member for some links only: the kernel gives it memory for no more.
class group_members {
 public:
  static constexpr std::size_t links_of_a_socket = 100;

  void join(unsigned link);
  void leave(unsigned link);
  /// How many sockets there are.
  [[nodiscard]] std::size_t size() const noexcept { return all_.size(); }

 private:
  struct member {
    unique_fd fd;
    std::set<unsigned> links;
  };
  std::vector<member> all_;
};

}  // namespace blixard::network
