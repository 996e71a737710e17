// Tells a LAN that an address is now on this host, so that its machines update their ARP and
// neighbour caches at once.
#pragma once

#include <string>

#include "runtime/base/text/ip_address.hpp"

namespace blixard::network {

/// Sends a gratuitous ARP request or an unsolicited neighbour advertisement. Needs CAP_NET_RAW.
/// Returns false on failure.
[[nodiscard]] bool announce_address(const ip_address& address, const std::string& link);

}  // namespace blixard::network
