// Whether a node's VMs have their addresses there, who reaches them, and what others on that host
// have in the way: pb::Node.reach, has_ipv6 and troubles.
//
// Programs of levels 0 and 1 say it in words, in Node.network and behind Node.network_reason, and
// so do nodes to them: as long as one of them is a member, and in answers, which their clients
// read. Only network_status.cpp knows these words.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"

namespace blixard::state {

struct node_reach {
  pb::Node::Reach who = pb::Node::REACH_NONE;
  bool has_ipv6 = false;  // its VMs have their IPv6 addresses as well

  friend bool operator==(const node_reach&, const node_reach&) = default;
};

[[nodiscard]] node_reach reach_of(const pb::Node& node);
void set_reach(pb::Node& node, node_reach reach);

/// One sentence each; none: nothing is in the way.
[[nodiscard]] std::vector<std::string> problems_of(const pb::Node& node);
/// What a node registers with in a cluster of that level. `reason`: why its network is what it is.
void set_troubles(pb::Node& node, const std::string& reason,
                  const std::vector<std::string>& problems, std::uint32_t level);
/// For an answer: the reason names them, too.
void name_problems(pb::Node& shown);

/// With "; " between them.
[[nodiscard]] std::string joined(const std::vector<std::string>& sentences);

}  // namespace blixard::state
