// Checks at startup that this node is not already running elsewhere.
//
// A copy of a node's data directory, or a clone of its host, has the same node id. If both
// processes ran, one could acknowledge entries that only the other has stored. So a node whose data
// is a copy, or whose address has changed, first connects to its previous address. The handshake
// reveals the id of any node that runs there.
#pragma once

#include <string>
#include <vector>

#include "apps/node/node_disk.hpp"

namespace blixard::apps {

struct probe_identity {
  cluster_id cluster;
  tls_ptr tls;
};

/// Returns the id of the node of this cluster that responds at `where` within a second, or 0.
[[nodiscard]] node_id probe_node_id(const endpoint& where, const probe_identity& identity);

/// Checks that no process with this node's id runs at its advertised address. Call this before
/// listening. Fails with exit code 6.
[[nodiscard]] start_result<void> check_advertised_address(const node_config& config,
                                                          const node_disk& disk,
                                                          const tls_ptr& tls);

/// Checks that no process with this node's id runs at one of its previous addresses. Call this
/// before contacting peers. `members` is the last known member list, including this node, and `own`
/// is this node's current address. Fails with exit code 6.
[[nodiscard]] start_result<void> check_previous_addresses(
    const node_config& config, const node_disk& disk,
    const std::vector<actors::member_address>& members, const std::string& own, const tls_ptr& tls);

}  // namespace blixard::apps
