// The data that the DHCP and DNS servers give to guests: the VM on each local interface, and the
// names of all VMs. Pure.
//
//   db.vm.internal        the VM `db` in the client's own tenant
//   db.shop.vm.internal   the VM `db` in the tenant `shop`
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "runtime/base/text/ipv6.hpp"
#include "runtime/network/plan/desired_state.hpp"
#include "runtime/network/services/dhcp.hpp"
#include "runtime/network/services/dhcp6.hpp"

namespace blixard::network {

/// A local interface whose VM gets its address from the cluster.
struct slot {
  lease offered;
  std::string tenant;
  std::string network;
  std::vector<std::string> dns;  // upstream DNS servers; empty means the host's
  std::optional<ipv6> address6;  // set if the NIC has one and the host supports IPv6
  std::optional<subnet6> only6;  // the only subnet routed here; unset means a default route
};

class directory {
 public:
  directory() = default;
  directory(const desired_state& all, const host& here);

  /// Keyed by interface name.
  [[nodiscard]] const std::map<std::string, slot>& slots() const noexcept { return slots_; }
  /// Resolves `name` for the VM `caller`, preferring addresses on the caller's network. Returns
  /// nullopt if the name is outside the VM domain, and an empty list if the VM does not exist or is
  /// unhealthy.
  [[nodiscard]] std::optional<std::vector<ipv4>> look_up(const slot& caller,
                                                         std::string_view name) const;
  /// Returns the IPv6 addresses that correspond to these IPv4 addresses, for VMs that have one.
  [[nodiscard]] std::vector<ipv6> ipv6_for(const std::vector<ipv4>& addresses) const;

 private:
  using key = std::pair<std::string, std::string>;  // tenant, name
  std::map<std::string, slot> slots_;
  /// For each VM, the network and address of each NIC.
  std::map<key, std::vector<std::pair<std::string, ipv4>>> names_;
  std::set<key> unhealthy_;  // an unhealthy VM's name resolves only for that VM
  std::map<ipv4, ipv6> ipv6_by_ipv4_;
};

}  // namespace blixard::network
