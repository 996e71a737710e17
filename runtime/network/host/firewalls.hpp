// Firewalls of others on this host that cut VMs off, and the lines that let VMs through.
//
// A packet has to get past every table: an `accept` in ours does not help where another one drops
// it. One does so where a chain that sees what comes to the host, or what is forwarded, ends in
// "drop" or "reject" for whatever no rule knows: by its policy (ufw, Docker), or by its last rule
// (firewalld).
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "runtime/network/plan/desired_state.hpp"

namespace blixard::network {

/// A table in which such chains are.
struct wall {
  std::string table;    // "ip filter"
  std::string input;    // the chain of what comes to the host itself; empty: that is let in
  std::string forward;  // of what it forwards
  std::string text;     // the table, as nft lists it
  friend bool operator==(const wall&, const wall&) = default;
};

/// Of `nft list table`; nothing: it lets through what it does not know.
[[nodiscard]] std::optional<wall> wall_in(const std::string& table);

/// Why VMs do not get past it, and what mends that; empty: somebody has mended it. `bridges`: those
/// with VMs on them of which it sees what goes from one link to another (br_netfilter).
[[nodiscard]] std::vector<std::string> error_reports_about(
    const wall& w, const host& here, const std::set<std::string>& bridges = {});

/// About all of this host. Asks the tools; blocks.
[[nodiscard]] std::vector<std::string> firewalls_in_the_way(const host& here);

}  // namespace blixard::network
