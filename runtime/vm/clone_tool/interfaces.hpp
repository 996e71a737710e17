// Changes the MAC and IP addresses of a guest's network interface through netlink, while the
// interface is up.
//
// All addresses of the source VM are removed. If the clone is on the same network as the source,
// its addresses are set immediately and the routes are restored. Otherwise the guest has to use
// DHCP.
#pragma once

#include "runtime/vm/clone_tool/protocol.hpp"
#include "runtime/vm/clone_tool/system.hpp"

namespace blixard::clone_tool {

struct guest_link {
  int index = 0;  // 0 if the interface was not found
  text name;
};

/// Returns the first interface that has this MAC address.
[[nodiscard]] guest_link find_link(const mac_address& mac);

struct link_change {
  failure problem;
  bool has_address = false;  // if false, the guest has to use DHCP
};

[[nodiscard]] link_change change_link(int index, const link& from, const link& to);

/// Formats a MAC address as "02:bb:0a:4d:00:05".
[[nodiscard]] text text_of(const mac_address& mac);

}  // namespace blixard::clone_tool
