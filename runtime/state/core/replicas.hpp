// Tracks which replicas of a VM's disks are in sync, and checks which node may change that.
//
// Only the node that runs the VM writes to its disks, so only that node can determine which
// replicas have every write (runtime/disks/replication/README.md). Its decisions take effect when
// the entry is applied. Each entry names the replica generation that it refers to, and increments
// it. If two entries conflict, the first is applied and the second is refused.
//
//                   OUT                      REWRITE
//        in sync ───────────► out ──────────────────────────► rewritten
//           ▲                  │ IN_SYNC (it missed nothing)      │ IN_SYNC
//           └──────────────────┴──────────────────────────────────┘
//
// A VM starts only from an in-sync replica. No request can take the last in-sync replica out.
#pragma once

#include <cstdint>
#include <string>
#include <tl/expected.hpp>

#include "messages/domain/vm_replicas.hpp"
#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/damage.hpp"
#include "runtime/state/core/replica_gate.hpp"

namespace blixard::state {

/// The maximum number of replicas that a VM can be configured with.
inline constexpr std::uint32_t replicas_max = 3;

/// Applies a decision of the node that runs the VM. An error leaves the VM unchanged: conflict (the
/// generation differs, or another node runs the VM), invalid_state (no in-sync replica would
/// remain, or the replica is in the wrong state).
[[nodiscard]] tl::expected<void, error> change_replicas(pb::Vm& vm, const pb::CopiesChange& change,
                                                        std::int64_t now_ms);

/// Applies a change from a node that has an in-sync replica of idle disks
/// (runtime/disks/replication/idle_replicas.hpp). Errors: as for change_replicas().
[[nodiscard]] tl::expected<void, error> change_idle_replicas(pb::Vm& vm,
                                                             const pb::CopiesChange& change,
                                                             std::int64_t now_ms,
                                                             std::uint32_t level);

/// Marks the replica on that node as out of date because its file is gone, which no stamp records.
/// Returns false and leaves the VM unchanged if no other replica is in sync.
bool mark_replica_lost(pb::Vm& vm, node_id node, std::int64_t now_ms);

/// Used when a cluster is recovered from an old state of another cluster. Any replica may have
/// become the newest since then, so the replica files must be compared. `generation` must be higher
/// than any that the former cluster may have assigned.
void mark_replicas_uncertain(pb::Vm& vm, std::uint64_t generation);

/// Adds a replica on one node, removes one from another, or both. A new replica is out of date
/// until it is resynchronised. Only a simulation without nodes may omit `in`. Errors: as for
/// change_replicas() and check_gate().
[[nodiscard]] tl::expected<void, error> place_replica(pb::Vm& vm, const pb::CopyPlace& request,
                                                      std::int64_t now_ms,
                                                      const inventory& in = inventory());

/// Records the progress or failure of a resynchronisation, and why it compares everything. Returns
/// true if that reason is new.
bool record_resync_details(pb::Disk& disk, const pb::CopiesChange& change, std::int64_t now_ms);
/// Call this after a replica was dropped, which may have been the one that differed.
void forget_settled_differences(const pb::Verified& found, pb::Disk& disk, std::uint32_t level);
/// Records the progress or result of a verification. Errors: conflict if it has ended.
[[nodiscard]] tl::expected<void, error> record_verification(pb::Vm& vm,
                                                            const pb::CopiesChange& change,
                                                            std::int64_t now_ms);

/// Applies pb::CopyPlace.turn, unless that turn has ended.
void record_turn(pb::Disk& disk, const pb::CopyPlace& request, std::int64_t now_ms);

}  // namespace blixard::state
