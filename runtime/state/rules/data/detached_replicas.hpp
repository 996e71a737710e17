// Copies of disks that no VM has. Nobody writes to them, so a new one is made from any good one: by
// the node that has that (pb::NamedDisk.node, runtime/disks/io/detached_replicator.hpp).
//
//   a node with a copy stays away ─► another one gets a copy, which is "rewritten" ─► in sync ─►
//   the copy that is away goes. It stays good until then: it still has everything.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

/// Some node could be given one more.
[[nodiscard]] bool can_get_a_copy(const inventory& in, const pb::NamedDisk& disk);

/// What the leader asks for. `vm`: the one that the disk waits for (NamedDisk.waits_for), where it
/// needs a copy wherever that has good ones; null: none. `stays_away`: of nodes that have been away
/// for so long that others get their copies. Nothing: it is as it should be, or no node is left.
[[nodiscard]] std::optional<pb::CopyPlace> detached_copies_wanted(
    const inventory& in, const pb::NamedDisk& disk, const pb::Vm* vm,
    const std::function<bool(node_id)>& stays_away);

/// pb::CopyPlace and pb::CopiesChange of such a disk.
void place_detached_copy(const at_work& w, const pb::CopyPlace& request, pb::Answer& answer);
void change_detached_copy(const at_work& w, const pb::CopiesChange& change, pb::Answer& answer);

}  // namespace blixard::state
