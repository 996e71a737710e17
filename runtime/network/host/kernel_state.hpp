// Reads the host's current interfaces, addresses, neighbours and routes from the kernel. All but
// the interfaces are represented as the `ip` commands that would create them (plan.hpp), so the
// host can be compared with a plan as text.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "runtime/base/text/ip_address.hpp"
#include "runtime/network/plan/netlink.hpp"
#include "runtime/network/plan/plan.hpp"

namespace blixard::network {

struct link_state {
  unsigned index = 0;
  std::string kind;     // "tun", "bridge", ...; empty for a physical device
  unsigned master = 0;  // index of the bridge or other master; 0 if there is none
  bool is_up = false;   // administrative state, regardless of carrier
  bool has_carrier = false;
  std::uint32_t mtu = 0;
  std::string mac;  // hexadecimal, with colons
  std::string alias;
  bool proxy_arp = false;
  int arp_ignore = 0;
  bool forwards4 = false, forwards6 = false;
  bool route_localnet = false;  // allows packets to and from 127.0.0.0/8
  bool has_ipv6 = false;
  bool accept_ra = false;      // accepts IPv6 router advertisements
  bool filters_vlans = false;  // bridges only
  bool runs_stp = false;       // bridges only
  std::vector<ip_address> addresses;
};

struct kernel_state {
  std::map<std::string, link_state> links;
  /// Addresses, permanent neighbours, and our own routing rules, as commands.
  std::set<std::string> lines;
  counted_set routes;  // our own, as commands; see kernel_routes
  /// A kernel with a single routing table does not support routing rules, and does not need ours.
  bool has_rules4 = true, has_rules6 = true;

  /// Returns true if the step's result is already in place.
  [[nodiscard]] bool has(const step& s) const;
};

/// Returns the interfaces that connect this host to its own networks. The result excludes our
/// interfaces, bridge ports, and bridges that contain only containers and VMs, for which Docker or
/// libvirt needs forwarding. A bridge in `default_links` is always included.
[[nodiscard]] std::set<std::string> networks_of_host(const kernel_state& all,
                                                     const std::set<std::string>& default_links);

/// There is a route for each VM of the cluster, so they are read only if they may have changed.
enum class kernel_routes : std::uint8_t { skip, read };

/// Reads the state of the calling thread's network namespace. Returns nullopt if the kernel did not
/// return a consistent dump.
[[nodiscard]] std::optional<kernel_state> read_kernel_state(
    kernel_routes routes = kernel_routes::skip);

/// Returns the command that would create the route of a message, or an empty string if the message
/// is not about one of our routes.
[[nodiscard]] std::string own_route_in(const kernel_message& m,
                                       const std::function<std::string(unsigned)>& name_of_link);

/// Returns true if the message is about a single, deprecated address, as floating addresses are.
[[nodiscard]] bool is_floating_address(const kernel_message& m);

}  // namespace blixard::network
