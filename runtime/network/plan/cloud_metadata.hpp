// Services that clouds have for their own machines: user data, and often credentials. A host that
// is such a machine must not lend them to its VMs. These are the addresses that cloud-init knows,
// by its documentation of datasources (docs.cloud-init.io, "Datasources").
#pragma once

#include <array>
#include <string>
#include <string_view>

namespace blixard::network {

/// All of what is link-local among them: AWS, Azure, DigitalOcean, Google, Hetzner, OpenStack,
/// Oracle, Scaleway, Tencent, Vultr, ... Others have public or private ones.
inline constexpr std::array<std::string_view, 4> cloud_services4{
    "169.254.0.0/16",
    "100.100.100.200",  // Alibaba
    "168.63.129.16",    // Azure
    "77.221.156.49"     // Aeza
};

inline constexpr std::array<std::string_view, 8> cloud_services6{
    "fe80::a9fe:a9fe",     // OpenStack, Hetzner
    "fd00:ec2::/32",       // AWS
    "fd20:ce::254",        // Google
    "fd00:c1::a9fe:a9fe",  // Oracle
    "fd00:a9fe:a9fe::1",   // Akamai
    "fd00:42::42",         // Scaleway
    "fd00:100::100:200",   // Alibaba
    "64:ff9b::a9fe:0/112"  // those of IPv4 that are link-local, where a network translates (NAT64)
};

/// CloudStack has them at the router of each network, on ports 80 and 8080. `routes`: as `ip route`
/// lists them; `product`: what the host is, by its firmware. Empty: it is no such machine.
[[nodiscard]] std::string cloud_router(std::string_view routes, std::string_view product);
[[nodiscard]] std::string cloud_router(std::string_view routes);

}  // namespace blixard::network
