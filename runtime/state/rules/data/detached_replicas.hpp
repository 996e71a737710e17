// Replicas of detached disks. Nothing writes to a detached disk, so a new replica can be copied
// from any in-sync one. The node that has the source replica does the copying (pb::NamedDisk.node,
// runtime/disks/io/detached_replicator.hpp).
//
//   a node with a replica stays down ─► another node gets a replica (COPY_REWRITTEN) ─► in sync
//   ─► the replica on the down node is dropped
//
// Until it is dropped, the replica on the down node counts as in sync, because its data is
// complete.
#pragma once

#include <cstdint>
#include <optional>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

/// Wraps the disk in an otherwise empty, unnamed VM, for the rules that work on VMs.
[[nodiscard]] pb::Vm as_vm(const pb::NamedDisk& disk);

/// Returns true if the disk has yet to be created from its image, which a VM's start does. Until
/// then it cannot be copied. Its replicas are kept: a guest that was stopped at once may have run.
[[nodiscard]] bool has_no_file_yet(const pb::NamedDisk& named);

/// Returns true if some node could take another replica of the disk.
[[nodiscard]] bool can_add_detached_replica(const inventory& in, const pb::NamedDisk& disk);

/// Returns the next replica change that the leader should propose, or nullopt if none is needed or
/// no node is available. `vm` is the VM that the disk is waiting for (NamedDisk.waits_for), or
/// null; the disk needs a replica on every node where that VM has an in-sync one. `limits`
/// returns true for a node that has been down for so long that its replicas are replaced.
[[nodiscard]] std::optional<pb::CopyPlace> next_detached_replica_change(const inventory& in,
                                                                        const pb::NamedDisk& disk,
                                                                        const pb::Vm* vm,
                                                                        const patience& limits);

/// These apply pb::CopyPlace and pb::CopiesChange to a detached disk.
void place_detached_replica(const command_context& w, const pb::CopyPlace& request,
                            pb::Answer& answer);
void change_detached_replica(const command_context& w, const pb::CopiesChange& change,
                             pb::Answer& answer);

/// Returns the event for a change that has a `discarded_map`.
[[nodiscard]] pb::Why discarded_map_reason(const pb::CopiesChange& change);

}  // namespace blixard::state
