// The firewall policy of this host for one address family. It is the source of the nftables table
// (filter.cpp), and is also used to validate connections that started while the table was missing.
// Pure.
//
// VMs are grouped into sets, one per selector that the rules use, such as "tenant shop, tier=web".
// Rules share these sets, so each rule adds one line to the table, and each VM adds one element to
// the sets that select it.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "runtime/network/plan/desired_state.hpp"
#include "runtime/network/plan/flows.hpp"

namespace blixard::network {

/// An IP address and a port.
using address_port = std::pair<std::string, std::uint16_t>;

/// An allow or deny rule, resolved to nftables sets.
struct policy_rule {
  std::string from;  // a set name, or an address range if `is_range`
  bool is_range = false;
  std::string to;        // a set name
  std::string protocol;  // as in pb::Rule
  std::vector<std::pair<std::uint32_t, std::uint32_t>> ports;
  bool is_deny = false;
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
  /// For each local VM address, the set of VMs that can reach it without a rule.
  std::map<std::string, std::string> groups;
  std::map<std::string, std::set<std::string>> sets;  // VM addresses on all hosts, by set name
  std::vector<policy_rule> rules;                     // the rules that target local VMs
  /// Port mappings: `published` on all host addresses, `forwarded` on 127.0.0.1 only.
  std::map<host_port, address_port> published, forwarded;
  std::set<std::uint16_t> own_ports;  // the node's TCP ports, which are never mapped to a VM
};

[[nodiscard]] firewall_policy firewall_policy_of(const desired_state& all, const host& here,
                                                 bool ipv6);

/// Checks whether the table would have allowed and translated an existing conntrack entry in the
/// same way.
class flow_checker {
 public:
  /// `own` holds the host's addresses as raw bytes in network order.
  flow_checker(const firewall_policy& by, std::set<std::string> own);
  [[nodiscard]] bool is_valid(const flow& f) const;
  /// Returns true if the flow belongs to one of the departed VM `addresses` and no longer passes
  /// through this host. If the VM returned, its packets would not match the stale entry.
  [[nodiscard]] bool has_left(const flow& f, const std::set<std::string>& addresses) const;

 private:
  /// An address range, given as a prefix.
  struct range {
    std::string first;
    unsigned bits = 0;
    [[nodiscard]] bool has(const std::string& address) const noexcept;
  };
  static range parse(const std::string& text);
  static bool is_in(const std::vector<range>& all, const std::string& address) noexcept;

  [[nodiscard]] bool is_host_address(const std::string& address) const;
  [[nodiscard]] const address_port* mapping_of(const flow& f) const;
  [[nodiscard]] bool is_allowed(const flow& f, const std::string& to) const;
  [[nodiscard]] bool matches_target(const policy_rule& w, const flow& f,
                                    const std::string& to) const;

  const firewall_policy& policy_;
  const std::set<std::string> host_addresses_;
  std::vector<range> inside_, natted_;
  std::vector<range> sources_;  // source range of each rule, in the same order
};

}  // namespace blixard::network
