// Addresses of cloud metadata services, which serve user data and often credentials. If the host is
// a cloud instance, its VMs must not reach them. The list follows the cloud-init documentation
// (docs.cloud-init.io, "Datasources").
#pragma once

#include <array>
#include <string>
#include <string_view>

#include "runtime/network/plan/host_routes.hpp"

namespace blixard::network {

/// The link-local range covers AWS, Azure, DigitalOcean, Google, Hetzner, OpenStack, Oracle,
/// Scaleway, Tencent, Vultr and more. The other entries are public or private addresses.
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
    "64:ff9b::a9fe:0/112"  // the IPv4 link-local range through NAT64
};

/// Returns the default gateway if the host is a CloudStack instance, or else an empty string.
/// CloudStack serves metadata on ports 80 and 8080 of each network's router. `product` is the
/// host's DMI product name.
[[nodiscard]] std::string cloud_router(const host_routes& routes, std::string_view product);
[[nodiscard]] std::string cloud_router(const host_routes& routes);

}  // namespace blixard::network
