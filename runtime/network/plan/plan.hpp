// From the cluster's picture to what this host is to have. Pure.
//
//   every node   bx0 (VXLAN) or bx1 (encrypted), with an address of the node's own; a way to each
//                other node, over bx1 where both have it
//   each VM      one /32 route: to its tap where it runs, elsewhere by way of its node
//
// There is no bridge and no broadcast. Each tap of each host has the same gateway address and
// hardware address, so that a VM that moves finds there what it has left. A step says how to make a
// thing and how to be rid of it; steps of the same name replace each other.
#pragma once

#include <compare>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "runtime/network/plan/desired_state.hpp"
#include "runtime/network/plan/firewall_policy.hpp"
#include "runtime/network/plan/tunnel.hpp"

namespace blixard::network {

/// A line for `ip -batch`, or for `bridge -batch`.
struct step {
  std::string make;
  std::string remove;  // empty: it goes with its link
  std::string link;    // without which there is no such thing
  std::string master;  // the bridge that puts the link on; it may come off without a word
  bool bridge = false;
  bool by_ipv6 = false;  // `ip` has to be told so

  friend bool operator==(const step&, const step&) = default;
};

/// Before those of VPNs, which have wide routes in tables of their own: strongSwan's rule has 220,
/// Tailscale's 5270.
inline constexpr std::uint32_t rule_priority = 77;
/// The routing rule by which that subnet is looked up where our routes are.
[[nodiscard]] step rule_for(const std::string& subnet);

struct plan {
  std::set<std::string> taps;
  std::set<std::string> taps_ahead;      // of these, those of VMs that are still to come
  std::set<vlan> vlans;                  // that VMs of this host are on
  std::set<std::string> from_localhost;  // links to which ports of 127.0.0.1 lead
  bool forwards = false;                 // the host has packets to forward
  bool has_ipv6 = false;
  bool has_overlay = false;                 // some nodes are reached by it
  bool whole_checksums = false;             // some of them need these (pb::Node.relayed)
  std::map<std::string, far_end> far_ends;  // of the tunnel, by their keys
  /// In this order: links, addresses, neighbours, routes, rules.
  std::map<std::string, step> steps;
  std::map<std::string, std::string> published;  // ports, and where the VM behind each is
  std::vector<firewall_policy> sides;            // by IPv4, and by IPv6 where there is that
  std::string filter;         // for `nft -f`: their tables; empty: nothing is known yet
  std::string bridge_filter;  // the same for links on bridges of the host; empty: there are none
};

[[nodiscard]] plan plan_for(const picture& all, const host& here);

/// Whether the networks are the same with either: most of what is said of a VM is of no use here.
/// Takes as long as what differs.
[[nodiscard]] bool is_same_for_networks(const picture& a, const picture& b);

/// The tables (filter.cpp). On a bridge only hardware addresses are ours to give. `on_vlans`: the
/// ports of our own bridges.
[[nodiscard]] std::string filter_for(const firewall_policy& w, const host& here);
[[nodiscard]] std::string bridge_filter_for(const std::map<std::string, std::string>& macs_of_taps,
                                            const std::set<std::string>& on_vlans,
                                            const host& here);

/// A guest has gone to another node with its memory in between: its connections wait for the
/// routes.
[[nodiscard]] bool has_hand_over(const state::host_view& before, const state::host_view& now);

}  // namespace blixard::network
