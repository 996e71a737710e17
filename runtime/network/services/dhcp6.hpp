// IPv6 configuration for one guest: router advertisements (RFC 4861) that direct the guest to
// DHCPv6, and a stateless DHCPv6 server (RFC 8415) that assigns the VM's address. Pure.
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

/// Builds an ICMPv6 router advertisement, without the checksum. `mac` is the router's six-byte
/// address. If `only` is set, a route to that subnet is advertised instead of a default route.
[[nodiscard]] std::string router_advertisement(std::string_view mac, std::uint32_t mtu,
                                               const std::optional<subnet6>& only = {});

/// Returns the reply to a request, or an empty string if no reply is due or the request is
/// malformed.
[[nodiscard]] std::string dhcp6_answer(std::string_view packet, const ipv6& address);

}  // namespace blixard::network
