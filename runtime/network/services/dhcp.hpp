// DHCP (RFC 2131), the server's side of one guest: the address that the cluster has given to the VM
// is the answer to whatever it asks. Pure.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/text/ipv4.hpp"
#include "runtime/base/text/names.hpp"

namespace blixard::network {

/// What a link of a VM is told.
struct lease {
  std::string mac;  // six bytes; others get no answer
  ipv4 address = 0;
  ipv4_range subnet;
  ipv4 gateway = 0;  // which also answers DNS
  std::uint32_t mtu = 0;
  std::string hostname;
  std::string address6;  // as text; for guests without DHCPv6. Empty: none
  bool is_first = true;  // of the VM's links: the way to the outside
};

/// Empty: no answer. What is malformed has none.
[[nodiscard]] std::string dhcp_answer(std::string_view question, const lease& l);
/// Where it goes. A guest that has its address, and is about to keep it, hears nothing but what is
/// sent there; one that has none yet, or is to have another one, what is for all.
[[nodiscard]] ipv4 dhcp_destination(std::string_view question, std::string_view answer);

}  // namespace blixard::network
