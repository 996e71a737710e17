// Who sits at which link of this host, and what VMs are called: what guests are told. Pure.
//
//   db.vm.internal        the VM `db` of the asker's own tenant
//   db.shop.vm.internal   that of the tenant `shop`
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

/// A link of this host with a VM that gets its address from the cluster.
struct slot {
  lease offered;
  std::string tenant;
  std::string network;
  std::vector<std::string> dns;  // of other names; none: the host's
  std::optional<ipv6> address6;  // where it has one, and the host IPv6
  std::optional<subnet6> only6;  // to which that leads; nothing: to the outside, too
};

class directory {
 public:
  directory() = default;
  directory(const picture& all, const host& here);

  /// By the link's name.
  [[nodiscard]] const std::map<std::string, slot>& slots() const noexcept { return slots_; }
  /// The addresses that a name has for whoever sits there: on the same network, where there is one.
  /// Nothing: it is no name of a VM's kind. Empty: no VM has it, or one that is not well.
  [[nodiscard]] std::optional<std::vector<ipv4>> look_up(const slot& caller,
                                                         std::string_view name) const;
  /// The IPv6 addresses beside those, where VMs have them.
  [[nodiscard]] std::vector<ipv6> beside(const std::vector<ipv4>& addresses) const;

 private:
  using key = std::pair<std::string, std::string>;  // tenant, name
  std::map<std::string, slot> slots_;
  std::map<key, std::vector<std::pair<std::string, ipv4>>> names_;  // by network
  std::set<key> not_well_;  // only they themselves find their names
  std::map<ipv4, ipv6> beside_;
};

}  // namespace blixard::network
