// Reads and writes the network sysctls under /proc/sys/net: per-interface settings and packet
// forwarding.
#pragma once

#include <array>
#include <string>
#include <string_view>

namespace blixard::network {

/// Writes a sysctl. `where` is relative to /proc/sys/net. Returns true on success.
bool write_sysctl(std::string_view where, std::string_view value);
/// Reads a sysctl. Returns an empty string if it does not exist.
[[nodiscard]] std::string read_sysctl(std::string_view where);

struct forwarding {
  std::string_view setting;
  std::string_view name;     // in the dotted notation of sysctl(8)
  std::string_view was_off;  // stored in an interface alias if the node enabled the setting
  bool is_ipv6 = false;
};
inline constexpr std::array all_forwarding{
    forwarding{"ipv4/ip_forward", "net.ipv4.ip_forward", " ip_forward was 0"},
    forwarding{"ipv6/conf/all/forwarding", "net.ipv6.conf.all.forwarding", " ipv6 forwarding was 0",
               true}};

/// Enables or disables IPv6 on one of our interfaces. Also turns off automatic addresses and router
/// advertisements on it.
void allow_ipv6(const std::string& link, bool has_it);
/// Changes accept_ra from 1 to 2 on all interfaces. Otherwise the host would ignore router
/// advertisements once it forwards packets.
void keep_accepting_ra();

}  // namespace blixard::network
