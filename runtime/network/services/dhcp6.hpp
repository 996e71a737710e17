// IPv6 for one guest: word that there is a router and that addresses are asked for (RFC 4861), and
// the server's side of that (DHCPv6, RFC 8415), which gives the VM its own address. Pure.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "runtime/base/text/ipv6.hpp"

namespace blixard::network {

struct subnet6 {
  ipv6 first{};
  unsigned bits = 0;
};

/// An ICMPv6 message, without its checksum. `mac`: the router's, six bytes. `only`: what it leads
/// to; nothing: to everywhere.
[[nodiscard]] std::string router_word(std::string_view mac, std::uint32_t mtu,
                                      const std::optional<subnet6>& only = {});

/// Empty: no answer. What is malformed has none.
[[nodiscard]] std::string dhcp6_answer(std::string_view question, const ipv6& address);

}  // namespace blixard::network
