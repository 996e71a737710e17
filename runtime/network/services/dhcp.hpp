// A stateless DHCP server (RFC 2131) for one guest. It always offers the address that the cluster
// has assigned to the VM. Pure.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/text/ipv4.hpp"
#include "runtime/base/text/names.hpp"

namespace blixard::network {

/// The configuration that is offered to one NIC.
struct lease {
  std::string mac;  // six bytes; requests from other MAC addresses are ignored
  ipv4 address = 0;
  ipv4_range subnet;
  ipv4 gateway = 0;  // also the DNS server
  std::uint32_t mtu = 0;
  std::string hostname;
  std::string address6;  // as text, for guests without DHCPv6; empty if there is none
  bool is_first = true;  // the VM's first NIC, which gets the default route
};

/// Returns the reply to a request, or an empty string if no reply is due or the request is
/// malformed.
[[nodiscard]] std::string dhcp_answer(std::string_view packet, const lease& l);
/// Returns the destination address of the reply. A guest that renews its address accepts only
/// unicast. A guest that has no address yet, or whose request is refused, needs a broadcast.
[[nodiscard]] ipv4 dhcp_destination(std::string_view packet, std::string_view answer);

}  // namespace blixard::network
