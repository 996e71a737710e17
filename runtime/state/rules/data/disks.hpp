// Disks that people name, and that outlive VMs.
//
//   disk create ─► no VM's ◄──── detach, `vm delete --keep-disk` ──── a VM's
//                    │ └───────────────── attach ───────────────────────►
//                    └─► disk delete                     vm delete ─► gone
//
// A disk is in one place only: with its VM (pb::Vm.disks), which runs from it and keeps its copies
// good, or by itself (pb::NamedDisk). What a VM was created with goes by the VM's name.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/fleet.hpp"

namespace blixard::state {

/// Disks that a VM may have: as many as a connection to their copies carries.
inline constexpr int vm_disks_max = 16;

/// A disk that a VM has, as answers show it.
[[nodiscard]] pb::NamedDisk as_named(const pb::Vm& vm, int place);

/// What a process writes is in its folder, and no disk; otherwise the answer says so.
[[nodiscard]] bool has_real_disks(const pb::Vm& vm, pb::Answer& answer);

/// Whether a VM may be created with a disk that goes by its name; otherwise the answer says why
/// not.
[[nodiscard]] bool is_disk_name_free(const fleet& all, std::string_view tenant,
                                     std::string_view name, pb::Answer& answer);

/// The node came back with another data directory: copies there that others have, too, are out.
void forget_detached_copies(fleet& all, node_id node, std::int64_t now_ms);

/// The VM was deleted, and its disks are no VM's from here on.
void keep_disks(fleet& all, const pb::Vm& vm, std::int64_t now_ms);

}  // namespace blixard::state
