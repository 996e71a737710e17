// Adds the information to `cluster status` that is not in the replicated state: the leader, which
// nodes are reachable, and each member's replication progress.
#pragma once

#include <cstdint>
#include <vector>

#include "actors/links.hpp"
#include "runtime/state/core/condition.hpp"

namespace blixard::pb {
class ClusterStatus;
}

namespace blixard::actors {

/// Returns this node's current view of the members. May be called from any thread.
[[nodiscard]] state::node_observer current_node_view(const shared_info& info);

/// Adds the Raft view to `status`, which already lists the members from the state. `nodes` is the
/// inventory of that same state.
void complete_status(const raft_view& view, const shared_info& info, const state::inventory& nodes,
                     pb::ClusterStatus& status);

/// Returns the witnesses that support the newest feature level. Witnesses do not register, so the
/// level from their handshake is used instead.
[[nodiscard]] std::vector<std::uint64_t> up_to_date_witnesses(const shared_info& info);

/// Returns as many addresses as a token holds, this node's first. With two networks, they
/// alternate.
[[nodiscard]] std::vector<std::string> addresses_for_clients(const shared_info& info,
                                                             const state::inventory& nodes);

/// Returns true if this node is not connected to a node that has data and a lower id.
[[nodiscard]] bool is_lowest_reachable_node(const shared_info& info);

}  // namespace blixard::actors
