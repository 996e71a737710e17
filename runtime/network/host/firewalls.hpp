// Detects other firewalls on the host that block VM traffic, and suggests commands that allow it.
//
// A packet must pass every nftables table, so an `accept` in our table does not help if another
// table drops the packet. A table blocks VMs if its input or forward chain drops or rejects packets
// by default, either through the chain policy (ufw, Docker) or through its last rule (firewalld).
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "runtime/network/plan/desired_state.hpp"

namespace blixard::network {

/// An nftables table whose input or forward chain drops packets by default.
struct blocking_table {
  std::string table;    // family and name, such as "ip filter"
  std::string input;    // name of the blocking input chain; empty if there is none
  std::string forward;  // name of the blocking forward chain; empty if there is none
  std::string text;     // output of `nft list table`
  friend bool operator==(const blocking_table&, const blocking_table&) = default;
};

/// Parses the output of `nft list table`. Returns nullopt if the table accepts packets by default.
[[nodiscard]] std::optional<blocking_table> parse_blocking_table(const std::string& table);

/// The same for the output of `iptables-legacy-save`, whose tables nft does not show.
[[nodiscard]] std::optional<blocking_table> parse_legacy_table(const std::string& saved);

/// Returns messages that explain how the table blocks VMs and how to fix it. The result is empty if
/// the table already has exceptions for VMs. `bridges` lists the bridges with VMs whose bridged
/// traffic also passes through the table (br_netfilter).
[[nodiscard]] std::vector<std::string> describe_blocking(const blocking_table& w, const host& here,
                                                         const std::set<std::string>& bridges = {});

/// Checks all tables on this host and returns their messages. Runs `nft` and blocks.
[[nodiscard]] std::vector<std::string> firewall_conflicts(const host& here);

}  // namespace blixard::network
