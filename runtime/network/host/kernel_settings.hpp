// Settings of the kernel's network, below /proc/sys/net: those of links, and what makes a host
// forward packets.
#pragma once

#include <array>
#include <string>
#include <string_view>

namespace blixard::network {

/// True: it is so now.
bool set_kernel(std::string_view where, std::string_view value);
/// Empty: there is no such setting.
[[nodiscard]] std::string kernel_has(std::string_view where);

struct forwarding {
  std::string_view setting;
  std::string_view name;     // as sysctl has it
  std::string_view was_off;  // the word at a link of ours that it did not before us
  bool is_ipv6 = false;
};
inline constexpr std::array all_forwarding{
    forwarding{"ipv4/ip_forward", "net.ipv4.ip_forward", " ip_forward was 0"},
    forwarding{"ipv6/conf/all/forwarding", "net.ipv6.conf.all.forwarding", " ipv6 forwarding was 0",
               true}};

/// What a link of ours has: no IPv6 addresses but those that it is given, and no routers but us.
void allow_ipv6(const std::string& link, bool has_it);
/// A host that forwards hears no routers any more, unless it is told to all the same.
void keep_hearing_routers();

}  // namespace blixard::network
