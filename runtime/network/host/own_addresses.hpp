// Finds the addresses of this host and of the NFS servers whose exports it has mounted, which
// guests must not reach (runtime/state/rules/network/host_protection.hpp).
#pragma once

#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/ip_address.hpp"

namespace blixard::network {

/// The limits of the lists in pb::HostAddresses.
inline constexpr int own_addresses_max = 256;
inline constexpr int nfs_ports_max = 256;
inline constexpr const char* too_many_addresses_message =
    "this host has more than 256 addresses, or its NFS servers more than 256 ports, so guests can "
    "reach some of them";

struct link_address {
  std::string link;
  ip_address address;
};
/// Returns the addresses in the calling thread's network namespace.
[[nodiscard]] std::vector<link_address> read_link_addresses();

/// `mounts` is the text of /proc/self/mounts. Pure.
[[nodiscard]] pb::HostAddresses host_addresses_from(const std::vector<link_address>& all,
                                                    const std::string& mounts);
[[nodiscard]] pb::HostAddresses read_host_addresses();

}  // namespace blixard::network
