// Storage pools, and the moves of disks between them.
//
// A pool is a name that means one directory on each node that has it. The node's record lists its
// pools, with what the node reports about them. A disk names one pool for all of its replicas, so
// it can be only on nodes that have that pool.
//
//   disk move ─► Disk.pool changes; each replica records its old pool (Disk.Copy.move)
//             ─► each node copies its replica while no guest uses the disk, and reports that
//
// Until then a replica is charged to both pools.
#pragma once

#include <cstdint>
#include <string>

#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

// The functions that return false also set the error in `answer`.

/// Returns false if no node has the pool. `pool` is a stored name.
[[nodiscard]] bool check_pool_exists(const command_context& w, const std::string& pool,
                                     pb::Answer& answer);
/// Returns false unless each node with a replica has the pool, and `bytes` of free capacity in it
/// beside the trash.
[[nodiscard]] bool check_disk_space(const command_context& w, const disk_replicas& replicas,
                                    const std::string& pool, std::uint64_t bytes,
                                    pb::Answer& answer);
/// Returns false unless each node with a replica of the VM's disks has all of their pools.
[[nodiscard]] bool check_nodes_have_pools(const command_context& w, const pb::Vm& vm,
                                          pb::Answer& answer);

/// Call this after a user's start or restart, with the VM as it was before. If replicas have yet to
/// move, that start moves them first.
void move_disks_at_start(const command_context& w, const pb::Vm& before);

/// Validates the pool of a new VM. A VM from a backup falls back to the pool "default".
[[nodiscard]] bool choose_pool(const command_context& w, pb::VmSpec& spec, bool is_from_backup,
                               pb::Answer& answer);
/// Puts all disks of a new VM into the pool that its spec names.
void put_disks_into_pool(const command_context& w, pb::Vm& vm);

}  // namespace blixard::state
