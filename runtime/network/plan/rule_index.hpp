// Turns the firewall rules that have one direction and one verdict into few nftables rules. Their
// order has no effect (runtime/state/rules/network/firewall_rules.hpp), so they can be merged into
// sets, which the kernel searches by hash or in a tree:
//
//   the same peers, different ports       saddr @peers tcp dport { 80, 443 }
//   the same ports, different addresses   saddr { 10.1.0.0/16, 10.2.0.7 } tcp dport { 22 }
//   one address and one port each         saddr . tcp dport { 10.2.0.7 . 22, 10.2.0.8 . 25 }
//
// The rules of each set of protected VMs get a chain, which the packets of other VMs skip. Rules
// with different selectors of peers, or with different prefixes and ports, are checked in turn.
// Pure.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/ip_address.hpp"

namespace blixard::network {

class rule_index {
 public:
  struct syntax {
    std::string chain;      // the start of the chains' names
    std::string own_field;  // what the sets of protected VMs hold, such as "ip daddr"
    std::string peer_side;  // "saddr" or "daddr"
    std::string icmp;       // as for protocol_match()
    std::string verdict;
  };
  struct text {
    std::string lines;
    std::string chains;  // those that `lines` jump to
  };

  explicit rule_index(syntax how) : syntax_(std::move(how)) {}

  /// `own` names the set of the protected VMs. `peers` is a match, such as "ip saddr @s1".
  void add(const std::string& own, const std::string& peers, const pb::Rule& rule);
  void add(const std::string& own, const ip_range& peers, const pb::Rule& rule);

  [[nodiscard]] text str() const;

 private:
  using port_ranges = std::vector<std::pair<std::uint32_t, std::uint32_t>>;
  using prefix = std::pair<ip_address, ip_address>;  // its first and last address
  /// The rules of one set of protected VMs and one protocol.
  struct traffic {
    std::map<std::string, port_ranges> by_match;
    std::map<prefix, port_ranges> by_prefix;
  };

  /// Appends the matches that together cover the traffic.
  void append_matches(const std::string& protocol, const traffic& all,
                      std::vector<std::string>& out) const;

  syntax syntax_;
  std::map<std::string, std::map<std::string, traffic>> by_own_and_protocol_;
};

}  // namespace blixard::network
