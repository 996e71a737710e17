// What there is on this host of what a node makes: links, and addresses, neighbours and routes in
// the very lines that would make them (plan.hpp), so that a plan and the host are compared as
// texts.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "runtime/network/plan/plan.hpp"

namespace blixard::network {

struct link_state {
  unsigned index = 0;
  std::string kind;     // "tun", "bridge", ...; empty: a device
  unsigned master = 0;  // the link that it is a part of: a bridge, ...; 0: none
  bool is_up = false;   // as it was told; a cable may be missing all the same
  std::uint32_t mtu = 0;
  std::string mac;  // as text
  std::string alias;
  bool answers_for_others = false;  // ARP
  int arp_ignore = 0;
  bool forwards4 = false, forwards6 = false;
  bool takes_localhost = false;  // packets to and from 127.0.0.0/8
  bool has_ipv6 = false;
  bool hears_routers = false;  // of IPv6
  bool filters_vlans = false;  // a bridge
  bool has_owner = true;       // of a tap: nobody else opens it, but root
};

struct kernel_state {
  std::map<std::string, link_state> links;
  /// Of all routes and routing rules only ours.
  std::set<std::string> lines;
  /// A kernel with one routing table has no rules, and needs none of ours.
  bool has_rules4 = true, has_rules6 = true;

  /// Whether it is as that step makes it.
  [[nodiscard]] bool has(const step& s) const;
};

/// Links by which this host is on networks of its own: all of others but the ports of bridges, and
/// bridges that have only containers and VMs. For these somebody on this host forwards, such as
/// Docker or libvirt. `to_outside`: links that count in any case.
[[nodiscard]] std::set<std::string> networks_of_host(const kernel_state& all,
                                                     const std::set<std::string>& to_outside);

/// Of the calling thread's network namespace. Nothing: the kernel does not say it now.
[[nodiscard]] std::optional<kernel_state> read_kernel_state();

}  // namespace blixard::network
