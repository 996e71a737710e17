// Named disks, which can outlive VMs.
//
//   disk create ─► detached ─────────────── attach ───────────────► attached
//                   │    ▲                                           │    │
//                   │    └───── detach, `vm delete --keep-disk` ─────┘    │
//                   └─► disk delete                                       └─► vm delete
//
// A disk is stored in exactly one place: in its VM (pb::Vm.disks), which uses it and keeps its
// replicas in sync, or on its own (pb::NamedDisk). The disk that a VM was created with has the name
// of the VM. From keep_attached_disks_level on, `vm delete` deletes only that disk and detaches the
// others.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/fleet.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

/// Maximum number of disks per VM: as many as one replication connection can carry.
inline constexpr int vm_disks_max = 16;

void refuse_unknown_disk(std::string_view tenant, std::string_view name, pb::Answer& answer);

/// Returns the VM's disk at `index` in the form that answers use.
[[nodiscard]] pb::NamedDisk to_named_disk(const pb::Vm& vm, int index);

/// Returns false and sets the error in `answer` if the VM is a process, which keeps its data in its
/// work directory and has no disks.
[[nodiscard]] bool check_supports_disks(const pb::Vm& vm, pb::Answer& answer);

/// Returns false and sets the error in `answer` if the tenant already has a disk with this name.
/// This also applies to new VMs, whose own disk has the VM's name.
[[nodiscard]] bool is_disk_name_free(const fleet& all, std::string_view tenant,
                                     std::string_view name, pb::Answer& answer);

/// Marks the node's replicas of the lost disks as out of date, if another node has an in-sync one.
/// For a disk without another one, the node itself reports whether it still has the file.
void invalidate_replicas(const command_context& w, node_id node,
                         const std::function<bool(const pb::Disk&)>& is_lost);

/// Turns the disks that outlive a deleted VM into detached disks.
void keep_disks(fleet& all, const pb::Vm& vm, std::int64_t now_ms);

}  // namespace blixard::state
