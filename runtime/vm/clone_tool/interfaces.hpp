// Gives a link of the guest another hardware address and other addresses, by netlink, while it is
// up.
//
// No address of the source stays on it. On the source's network the new ones take their places at
// once, with the routes that were there. Elsewhere only a DHCP server knows them.
#pragma once

#include "runtime/vm/clone_tool/protocol.hpp"
#include "runtime/vm/clone_tool/system.hpp"

namespace blixard::clone_tool {

struct guest_link {
  int index = 0;  // 0: there is none
  text name;
};

/// The first one with that hardware address.
[[nodiscard]] guest_link find_link(const mac_address& mac);

struct link_change {
  failure wrong;
  bool has_address = false;  // else the guest has to ask for one
};

[[nodiscard]] link_change change_link(int index, const link& from, const link& to);

/// "02:bb:0a:4d:00:05"
[[nodiscard]] text text_of(const mac_address& mac);

}  // namespace blixard::clone_tool
