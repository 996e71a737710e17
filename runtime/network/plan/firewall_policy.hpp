// The firewall policy of this host for one address family. It is the source of the nftables table
// (filter.cpp), and is also used to validate connections that started while the table was missing.
// Pure.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "runtime/base/text/ip_address.hpp"
#include "runtime/network/plan/desired_state.hpp"
#include "runtime/network/plan/flows.hpp"
#include "runtime/network/plan/vm_selectors.hpp"

namespace blixard::network {

/// An IP address and a port.
using address_port = std::pair<std::string, std::uint16_t>;

/// A rule, resolved to nftables sets (vm_selectors.hpp).
struct policy_rule {
  std::shared_ptr<const pb::Rule> rule;
  std::string own;    // the set of the VMs that it protects
  std::string peers;  // a set, unless there is a `peer_range`
  std::optional<ip_range> peer_range;
};

/// What applies to a VM where no rule matches.
struct default_policy {
  pb::TrafficPolicy inbound = pb::TRAFFIC_TENANT;
  pb::TrafficPolicy outbound = pb::TRAFFIC_ALLOW;
  std::string neighbours;  // the set of the tenant's VMs on the network
};

/// The VMs behind one port of a service.
struct service_target {
  std::uint16_t guest_port = 0;
  std::vector<std::string> backends;
};

/// Addresses are stored as text in nft syntax.
struct firewall_policy {
  bool is_6 = false;
  /// Subnets of the networks that are available on this host, and of those among them that use NAT.
  std::set<std::string> inside, natted;
  std::set<std::string> gateways;            // the addresses to which VMs send DNS queries
  std::set<std::string> nodes;               // node addresses in the VM network
  std::string self;                          // this node's entry in `nodes`; empty if none
  std::set<std::string> hosts;               // node addresses on the hosts' LAN
  std::set<address_port> members;            // the endpoints on which the nodes listen
  std::map<std::string, std::string> slots;  // address -> tap, for the VMs on this host
  std::map<int, std::set<std::string>>
      sharing;  // The taps of local VMs that have several NICs, keyed by the number of NICs.
  std::map<std::string, default_policy> defaults;  // for each local VM address
  vm_sets sets;  // those of the rules, and `entered` with the VMs on LANs that have a firewall
  std::vector<policy_rule> rules;  // those of local VMs, and the deny rules of `entered`
  bool filters_outbound = false;
  /// The routed VMs on any host that traffic reaches with this host's address, by a published port
  /// or a service.
  std::set<std::string> entered;
  bool has_services = false;
  /// Keyed by the floating address, which is empty for a port on all host addresses.
  std::map<std::pair<std::string, host_port>, service_target> services;
  std::set<std::string> floating;
  std::set<std::string> lan_backends;  // the VMs of services that are on a LAN
  /// Port mappings: `published` on all host addresses, `forwarded` on 127.0.0.1 only.
  std::map<host_port, address_port> published, forwarded;
  std::set<std::uint16_t> own_ports;  // the node's TCP ports, which are never mapped to a VM
  /// What guests reach only by a rule (runtime/state/rules/network/host_protection.hpp).
  bool protects_hosts = false;
  std::set<std::string> host_addresses;
  std::set<address_port> nfs_ports;
};

/// Returns the LANs that have a firewall and are available on this host.
[[nodiscard]] std::set<std::string> filtered_lans(const desired_state& all, const host& here);
/// Considers only the nearby VMs. planner.hpp fills the sets.
[[nodiscard]] firewall_policy firewall_policy_of(const desired_state& all, const host& here,
                                                 bool ipv6);

/// Checks whether the table would have allowed and translated an existing conntrack entry in the
/// same way.
class flow_checker {
 public:
  /// `own` holds the host's addresses as raw bytes in network order.
  flow_checker(const firewall_policy& by, std::set<std::string> own);
  [[nodiscard]] bool is_valid(const flow& f) const;
  /// Returns true if the `to_host` or the `past_host` chain would have blocked the flow.
  [[nodiscard]] bool lacks_host_access(const flow& f) const;
  /// Returns true if the flow belongs to one of the departed VM `addresses` and no longer passes
  /// through this host. If the VM returned, its packets would not match the stale entry.
  [[nodiscard]] bool has_left(const flow& f, const std::set<std::string>& addresses) const;

 private:
  [[nodiscard]] bool is_host_address(const std::string& address) const;
  [[nodiscard]] bool is_for_other_host(const flow& f) const;
  [[nodiscard]] std::vector<address_port> mappings_of(const flow& f) const;
  [[nodiscard]] bool has_rule(const flow& f, bool outbound, bool is_deny) const;
  [[nodiscard]] bool may_leave(const flow& f) const;
  [[nodiscard]] bool may_arrive(const flow& f) const;

  const firewall_policy& policy_;
  const std::set<std::string> host_addresses_;
  std::vector<ip_range> inside_, natted_;
};

}  // namespace blixard::network
