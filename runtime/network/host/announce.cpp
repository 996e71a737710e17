#include "runtime/network/host/announce.hpp"

#include <net/ethernet.h>
#include <net/if.h>
#include <netinet/in.h>
#include <netpacket/packet.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <algorithm>
#include <cstring>
#include <string_view>

#include "messages/unique_fd.hpp"

namespace blixard::network {
namespace {

using namespace std::string_literals;

template <class Address>
bool send_packet(const unique_fd& fd, const std::string& packet, const Address& to) {
  return ::sendto(fd.get(), packet.data(), packet.size(), MSG_DONTWAIT,
                  reinterpret_cast<const sockaddr*>(&to), sizeof to) >= 0;
}

bool announce4(const std::string& address, const std::string& mac, unsigned link) {
  const unique_fd fd{::socket(AF_PACKET, SOCK_DGRAM | SOCK_CLOEXEC, 0)};
  sockaddr_ll everyone{};
  everyone.sll_family = AF_PACKET;
  everyone.sll_protocol = htons(ETH_P_ARP);
  everyone.sll_ifindex = static_cast<int>(link);
  everyone.sll_halen = ETH_ALEN;
  std::fill_n(everyone.sll_addr, ETH_ALEN, 0xff);
  const auto request = "\0\1\x08\0\6\4\0\1"s;  // Ethernet, IPv4, their lengths, request
  return send_packet(fd, request + mac + address + std::string(ETH_ALEN, '\0') + address, everyone);
}

bool announce6(const std::string& address, const std::string& mac, unsigned link) {
  const unique_fd fd{::socket(AF_INET6, SOCK_RAW | SOCK_CLOEXEC, IPPROTO_ICMPV6)};
  const int hops = 255;  // RFC 4861
  ::setsockopt(fd.get(), IPPROTO_IPV6, IPV6_MULTICAST_HOPS, &hops, sizeof hops);
  sockaddr_in6 all_nodes{};
  all_nodes.sin6_family = AF_INET6;
  all_nodes.sin6_scope_id = link;
  std::ranges::copy(bytes_of(parse_ip("ff02::1").value_or(ip_address{})),
                    all_nodes.sin6_addr.s6_addr);
  const auto advertisement = "\x88\0\0\0\x20\0\0\0"s;  // with the flag "override"
  return send_packet(fd, advertisement + address + "\2\1" + mac, all_nodes);
}

}  // namespace

bool announce_address(const ip_address& address, const std::string& link) {
  const unique_fd any{::socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0)};
  ifreq request{};
  std::strncpy(request.ifr_name, link.c_str(), IFNAMSIZ - 1);
  if (::ioctl(any.get(), SIOCGIFHWADDR, &request) != 0) return false;
  const std::string mac{request.ifr_hwaddr.sa_data, ETH_ALEN};
  return (address.is_6 ? announce6 : announce4)(bytes_of(address), mac,
                                                ::if_nametoindex(link.c_str()));
}

}  // namespace blixard::network
