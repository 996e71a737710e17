// The status of a node's VM network: whether VMs have their addresses on that node, from where they
// are reachable, and which other software on the host interferes. See the fields `reach`,
// `has_ipv6` and `troubles` of pb::Node.
//
// Versions with feature levels 0 and 1 store this as text, in Node.network and at the end of
// Node.network_reason. Nodes use the same text while such a version is a member, and in answers,
// which older clients read. Only network_status.cpp reads and writes that text.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"

namespace blixard::state {

struct node_reach {
  pb::Node::Reach who = pb::Node::REACH_NONE;
  bool has_ipv6 = false;  // the VMs also have their IPv6 addresses

  friend bool operator==(const node_reach&, const node_reach&) = default;
};

[[nodiscard]] node_reach reach_of(const pb::Node& node);
void set_reach(pb::Node& node, node_reach reach);

/// Returns the node's network problems, one sentence each.
[[nodiscard]] std::vector<std::string> problems_of(const pb::Node& node);
/// Sets the network status for a node's registration, in the format of that feature level. `reason`
/// explains the node's network mode.
void set_network_problems(pb::Node& node, const std::string& reason,
                          const std::vector<std::string>& problems, std::uint32_t level);
/// Appends the problems to the node's network reason, for an answer.
void append_problems_to_reason(pb::Node& shown);

/// Joins the sentences with "; ".
[[nodiscard]] std::string joined(const std::vector<std::string>& sentences);

}  // namespace blixard::state
