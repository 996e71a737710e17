// Computes this host's network configuration from the cluster's desired state. Pure.
//
//   each node   bx0 (VXLAN) or bx1 (WireGuard) with the node's address, and a route to every other
//               node, over bx1 if both nodes have it
//   each VM     one /32 route: to its tap on the host where it runs, via that node on other hosts
//
// The routed network has no bridge and no broadcast. Every tap on every host has the same gateway
// address and MAC address, so a guest sees no change when it migrates. A step holds the commands
// that create and remove one object other than a route. planner.hpp keeps a plan up to date.
#pragma once

#include <compare>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "runtime/network/plan/desired_state.hpp"
#include "runtime/network/plan/filter_change.hpp"
#include "runtime/network/plan/firewall_policy.hpp"
#include "runtime/network/plan/tunnel.hpp"

namespace blixard::network {

/// Commands for `ip -batch` or `bridge -batch`.
struct step {
  std::string make;
  std::string remove;  // empty if the object is deleted with its interface
  std::string link;    // the interface on which the object depends
  /// The bridge to which the step attaches the interface, which may later be detached silently.
  std::string master;
  bool bridge = false;
  bool by_ipv6 = false;  // requires `ip -6`

  friend bool operator==(const step&, const step&) = default;
};

/// Precedes the rules of VPNs, which keep wide routes in separate tables. strongSwan uses priority
/// 220 and Tailscale 5270.
inline constexpr std::uint32_t rule_priority = 77;
/// Returns the routing rule that looks up `subnet` in the main table, which holds our routes.
[[nodiscard]] step rule_for(const std::string& subnet);

/// The way to another node, as the part of an `ip route` command that follows the destination.
struct route_peer {
  std::string next_hop;
  std::string next_hop6;   // empty if the node is not reachable by IPv6
  std::string tunnel_key;  // empty if it is reached over VXLAN
  friend bool operator==(const route_peer&, const route_peer&) = default;
};

/// Everything besides the VM itself that determines a VM's routes and set elements.
struct vm_context {
  node_id self;
  std::string own_address, own_address6;  // own_address6 is empty without IPv6
  std::map<node_id, route_peer> peers;    // nodes whose VMs are reachable
  std::set<node_id> with_ipv6;
  std::set<std::string> unavailable_networks, filtered_lans;

  /// Returns the command that creates a route.
  [[nodiscard]] std::string route(const std::string& address, const std::string& next_hop) const;
  friend bool operator==(const vm_context&, const vm_context&) = default;
};

struct plan {
  vm_context context;
  std::set<std::string> taps;
  std::set<std::string> incoming_taps;   // the subset of `taps` for incoming live migrations
  std::set<std::string> guarded_taps;    // those that must not be connected without `bridge_filter`
  std::set<vlan> vlans;                  // VLANs that local VMs use
  std::set<std::string> from_localhost;  // interfaces to which ports on 127.0.0.1 are forwarded
  bool forwards = false;                 // the host must forward packets
  bool has_ipv6 = false;
  bool has_overlay = false;  // some nodes are reached over VXLAN
  /// Some VXLAN peers need checksums computed in software (pb::Node.relayed).
  bool software_checksums = false;
  std::map<std::string, tunnel_peer> tunnel_peers;  // WireGuard peers by public key
  /// The keys sort the steps into this order: interfaces, addresses, neighbours, rules.
  std::map<std::string, step> steps;
  counted_set routes;                            // commands for `ip -batch`, which follow the steps
  std::map<std::string, std::string> published;  // published port -> VM addresses and nodes
  std::vector<firewall_policy> policies;         // one for IPv4, and one for IPv6 if available
  /// The text of the tables for these policies. Empty if the cluster state is not known yet.
  std::string filter;
  std::string bridge_filter;  // The table for bridged VMs; empty if there are none.
  vm_sets bridge_sets{.of = vm_sets::family::bridge};

  /// These return the tables with their elements.
  [[nodiscard]] ruleset routed_rules() const;
  [[nodiscard]] ruleset bridge_rules() const;
};

/// Returns the plan without the routes and set elements of VMs. It depends only on nearby VMs.
[[nodiscard]] plan layout_for(const desired_state& all, const host& here);

/// Generates the nftables table of one address family (filter.cpp).
[[nodiscard]] std::string filter_for(const firewall_policy& w, const host& here);

/// Returns true if a live migration was handed over between the two states. The guest's connections
/// stall until the routes are updated.
[[nodiscard]] bool has_handover(const state::host_view& before, const state::host_view& now);

}  // namespace blixard::network
