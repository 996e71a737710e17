// The data that the DHCP and DNS servers give to guests: the VM on each local interface, and the
// names of all VMs. Pure.
//
//   db.vm.internal        the VM `db` in the client's own tenant
//   db.shop.vm.internal   the VM `db` in the tenant `shop`, if a rule of `shop` admits the client
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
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

struct name_addresses {
  std::vector<ipv4> addresses;
  std::vector<ipv6> addresses6;  // for those of `addresses` that have one
};

class directory {
 public:
  directory() = default;
  directory(const desired_state& all, const host& here);

  /// Keyed by interface name.
  [[nodiscard]] const std::map<std::string, slot>& slots() const noexcept { return slots_; }
  /// Resolves `name` for the VM `caller`, preferring addresses on the caller's network. Returns
  /// nullopt if the name is outside the VM domain, and an empty list if the VM does not exist, is
  /// unhealthy, or is hidden from the caller.
  [[nodiscard]] std::optional<name_addresses> look_up(const slot& caller,
                                                      std::string_view name) const;

 private:
  [[nodiscard]] bool may_learn(const slot& caller, const pb::Vm& vm, const pb::Nic& nic) const;
  /// Returns nothing if the VM's node has no IPv6.
  [[nodiscard]] std::optional<ipv6> address6_of(const pb::Vm& vm, const pb::Nic& nic) const;

  state::host_view all_;
  std::string range6_;
  std::set<std::string> unavailable_networks_;
  std::map<std::string, slot> slots_;
};

}  // namespace blixard::network
