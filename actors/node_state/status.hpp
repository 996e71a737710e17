// What `cluster status` says beyond the replicated state: who leads, who answers, who is how far.
#pragma once

#include <cstdint>
#include <vector>

#include "actors/links.hpp"
#include "runtime/state/core/condition.hpp"

namespace blixard::pb {
class ClusterStatus;
}

namespace blixard::actors {

/// What this node sees of the members, as of now. Any thread may ask.
[[nodiscard]] state::eyes look_around(const shared_info& info);

/// `status` has the members as the state knows them; `nodes` is that state's.
void complete_status(const raft_view& view, const shared_info& info, const state::inventory& nodes,
                     pb::ClusterStatus& status);

/// Those whose program knows the newest rules. They do not register: what their hello said is as
/// good.
[[nodiscard]] std::vector<std::uint64_t> vouched_witnesses(const shared_info& info);

}  // namespace blixard::actors
