#include "runtime/network/services/link_sockets.hpp"

#include <arpa/inet.h>
#include <linux/filter.h>
#include <netinet/icmp6.h>
#include <netinet/udp.h>
#include <sys/uio.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstddef>
#include <cstring>
#include <string>

#include "runtime/network/plan/big_endian.hpp"

namespace blixard::network {
namespace {

/// The size of the receive buffer, which all interfaces share.
constexpr int link_receive_buffer_bytes = 4 << 20;
constexpr std::size_t control_bytes = 128;

/// A buffer for the control messages of recvmsg() and sendmsg().
struct control_buffer {
  alignas(cmsghdr) std::array<char, control_bytes> bytes{};
};

/// Returns the ifindex of the packet's input interface, or 0 if it was not reported.
unsigned link_of(msghdr& message) {
  for (auto* one = CMSG_FIRSTHDR(&message); one != nullptr; one = CMSG_NXTHDR(&message, one)) {
    if (one->cmsg_level == IPPROTO_IP && one->cmsg_type == IP_PKTINFO) {
      in_pktinfo by{};
      std::memcpy(&by, CMSG_DATA(one), sizeof by);
      return static_cast<unsigned>(by.ipi_ifindex);
    }
    if (one->cmsg_level == IPPROTO_IPV6 && one->cmsg_type == IPV6_PKTINFO) {
      in6_pktinfo by{};
      std::memcpy(&by, CMSG_DATA(one), sizeof by);
      return by.ipi6_ifindex;
    }
  }
  return 0;
}

constexpr std::array<const char*, 2> groups{"ff02::1:2", "ff02::2"};

ipv6_mreq membership(const char* group, unsigned link) {
  ipv6_mreq out{};
  ::inet_pton(AF_INET6, group, &out.ipv6mr_multiaddr);
  out.ipv6mr_interface = link;
  return out;
}

}  // namespace

int link_socket::create_socket(int family, int type, int protocol) {
  fd_ = unique_fd{::socket(family, type | SOCK_CLOEXEC | SOCK_NONBLOCK, protocol)};
  if (!fd_) return errno;
  const int one = 1;
  for (const int option : {SO_REUSEADDR, SO_BROADCAST})
    ::setsockopt(fd_.get(), SOL_SOCKET, option, &one, sizeof one);
  ::setsockopt(fd_.get(), SOL_SOCKET, SO_RCVBUFFORCE, &link_receive_buffer_bytes,
               sizeof link_receive_buffer_bytes);
  const bool is_4 = family == AF_INET;
  ::setsockopt(fd_.get(), is_4 ? IPPROTO_IP : IPPROTO_IPV6, is_4 ? IP_PKTINFO : IPV6_RECVPKTINFO,
               &one, sizeof one);
  return 0;
}

int link_socket::open(ipv4 address, std::uint16_t port) {
  if (const int failed = create_socket(AF_INET, SOCK_DGRAM, 0); failed != 0) return failed;
  const int one = 1;
  ::setsockopt(fd_.get(), IPPROTO_IP, IP_FREEBIND, &one, sizeof one);
  sockaddr_in where{};
  where.sin_family = AF_INET;
  where.sin_port = htons(port);
  where.sin_addr.s_addr = htonl(address);
  if (::bind(fd_.get(), reinterpret_cast<const sockaddr*>(&where), sizeof where) == 0) return 0;
  const int failed = errno;
  close();
  return failed;
}

int link_socket::open6(std::uint16_t port) {
  if (const int failed = create_socket(AF_INET6, SOCK_RAW, IPPROTO_UDP); failed != 0) return failed;
  raw_port_ = port;
  std::array<sock_filter, 4> to_port{{{BPF_LD | BPF_H | BPF_ABS, 0, 0, offsetof(udphdr, dest)},
                                      {BPF_JMP | BPF_JEQ | BPF_K, 0, 1, port},
                                      {BPF_RET | BPF_K, 0, 0, UINT32_MAX},
                                      {BPF_RET | BPF_K, 0, 0, 0}}};
  const sock_fprog only{to_port.size(), to_port.data()};
  const int checksum_at = offsetof(udphdr, check);
  if (::setsockopt(fd_.get(), SOL_SOCKET, SO_ATTACH_FILTER, &only, sizeof only) == 0 &&
      ::setsockopt(fd_.get(), IPPROTO_IPV6, IPV6_CHECKSUM, &checksum_at, sizeof checksum_at) == 0)
    return 0;
  const int failed = errno;
  close();
  return failed;
}

int link_socket::open_for_routers() {
  if (const int failed = create_socket(AF_INET6, SOCK_RAW, IPPROTO_ICMPV6); failed != 0)
    return failed;
  icmp6_filter only{};
  ICMP6_FILTER_SETBLOCKALL(&only);
  ICMP6_FILTER_SETPASS(ND_ROUTER_SOLICIT, &only);
  const int same_link = 255;  // RFC 4861: a lower hop limit indicates a forwarded packet
  ::setsockopt(fd_.get(), IPPROTO_IPV6, IPV6_MULTICAST_HOPS, &same_link, sizeof same_link);
  if (::setsockopt(fd_.get(), IPPROTO_ICMPV6, ICMP6_FILTER, &only, sizeof only) == 0) return 0;
  const int failed = errno;
  close();
  return failed;
}

std::optional<link_socket::packet> link_socket::next(std::span<char> buffer) const {
  packet out;
  control_buffer control;
  iovec part{buffer.data(), buffer.size()};
  msghdr message{};
  message.msg_name = &out.from;
  message.msg_namelen = sizeof out.from;
  message.msg_iov = &part;
  message.msg_iovlen = 1;
  message.msg_control = control.bytes.data();
  message.msg_controllen = control.bytes.size();
  const auto n = ::recvmsg(fd_.get(), &message, 0);
  if (n < 0) return std::nullopt;
  out.link = link_of(message);
  out.bytes = {buffer.data(), static_cast<std::size_t>(n)};
  out.from_size = message.msg_namelen;
  if (raw_port_ == 0) return out;
  udphdr head{};
  if (out.bytes.size() >= sizeof head) std::memcpy(&head, out.bytes.data(), sizeof head);
  reinterpret_cast<sockaddr_in6&>(out.from).sin6_port = head.source;
  // Packets for other ports may have arrived before the filter was attached.
  out.bytes = ntohs(head.dest) == raw_port_ ? out.bytes.substr(sizeof head) : std::string_view{};
  return out;
}

template <class Address, class Information>
void link_socket::send_with_info(int level, int kind, const Information& by, const Address& to,
                                 std::string_view bytes) const {
  control_buffer control;
  auto where = to;
  iovec part{const_cast<char*>(bytes.data()), bytes.size()};  // NOLINT: it is only read
  msghdr message{};
  message.msg_name = &where;
  message.msg_namelen = sizeof where;
  message.msg_iov = &part;
  message.msg_iovlen = 1;
  message.msg_control = control.bytes.data();
  message.msg_controllen = CMSG_SPACE(sizeof by);
  auto* const one = CMSG_FIRSTHDR(&message);
  one->cmsg_level = level;
  one->cmsg_type = kind;
  one->cmsg_len = CMSG_LEN(sizeof by);
  std::memcpy(CMSG_DATA(one), &by, sizeof by);
  (void)::sendmsg(fd_.get(), &message, MSG_NOSIGNAL);
}

void link_socket::send(unsigned link, const sockaddr_in& to, std::string_view bytes,
                       ipv4 as) const {
  in_pktinfo by{};
  by.ipi_ifindex = static_cast<int>(link);
  by.ipi_spec_dst.s_addr = htonl(as);
  send_with_info(IPPROTO_IP, IP_PKTINFO, by, to, bytes);
}

void link_socket::send(unsigned link, const sockaddr_in6& to, std::string_view bytes) const {
  in6_pktinfo by{};
  by.ipi6_ifindex = link;
  auto where = to;
  where.sin6_scope_id = link;
  where.sin6_port = 0;  // all IPv6 sockets here are raw sockets
  std::string head;
  if (raw_port_ != 0)
    head = big_endian(raw_port_, 2) + big_endian(ntohs(to.sin6_port), 2) +
           big_endian(static_cast<std::uint32_t>(sizeof(udphdr) + bytes.size()), 2) +
           big_endian(0, 2);
  send_with_info(IPPROTO_IPV6, IPV6_PKTINFO, by, where, head.append(bytes));
}

// ---------------------------------------------------------------- groups

void group_members::join(unsigned link) {
  auto free = std::ranges::find_if(
      sockets_, [](const member& m) { return m.links.size() < links_per_socket; });
  if (free == sockets_.end()) {
    sockets_.push_back({unique_fd{::socket(AF_INET6, SOCK_DGRAM | SOCK_CLOEXEC, 0)}, {}});
    free = std::prev(sockets_.end());
  }
  for (const auto* group : groups) {
    const auto one = membership(group, link);
    ::setsockopt(free->fd.get(), IPPROTO_IPV6, IPV6_ADD_MEMBERSHIP, &one, sizeof one);
  }
  free->links.insert(link);
}

void group_members::leave(unsigned link) {
  for (auto& m : sockets_) {
    if (m.links.erase(link) == 0) continue;
    for (const auto* group : groups) {
      const auto one = membership(group, link);
      ::setsockopt(m.fd.get(), IPPROTO_IPV6, IPV6_DROP_MEMBERSHIP, &one, sizeof one);
    }
  }
  std::erase_if(sockets_, [](const member& m) { return m.links.empty(); });
}

}  // namespace blixard::network
