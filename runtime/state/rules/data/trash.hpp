// The trash: VMs that were deleted, and can be taken back.
//
//   vm delete ─► deleting ─► in the trash ─► vm undelete ─► stopped, with its disks
//       │                        └─► its time is over, room is needed, `trash delete` ─► removals
//       └─► with --now ──────────────────────────────────────────────────────────────► removals
//
// The trash is a table, and the files stay where they are. A node deletes them only when they stand
// in its removals (files.hpp), and they get there by the entry that takes the VM out of the trash.
// So a VM that is still there has its files, whichever node was away or late.
//
// A VM in the trash has no name, address, quota, share of a node or secret. Each node with a copy
// of its disks lists it (pb::Node.trash), and says whether the files are there and what they take.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/rules/data/files.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// From there on a deleted VM goes to the trash.
inline constexpr std::uint32_t trash_level = 2;
inline constexpr std::uint32_t usual_keep_deleted_seconds = 24 * 3600;
/// Beyond these the oldest VM goes: of the cluster's, one without a disk first.
inline constexpr std::size_t trash_max = 10'000;
inline constexpr int node_trash_max = 1'000;

/// The VM is being deleted from here on: whether it goes to the trash (pb::Vm.trashing).
void decide_trashing(const at_work& w, const pb::VmAction& how, pb::Vm& vm);
/// It has left the list: earlier VMs of its name are never taken for it.
void supersede(const at_work& w, const pb::Vm& vm);
/// It has left the list. Adds what does not wait to `removals`; `clean`: that node has deleted it.
void put_into_trash(const at_work& w, const pb::Vm& vm, node_id clean, removal_lists& removals);
/// It is in the trash no more. Its files are the caller's.
void take_from_trash(const at_work& w, const std::string& key);

/// Null: there is none, as the answer says.
[[nodiscard]] const pb::DeletedVm* find_deleted(const machine::tables& t, const pb::TrashRef& which,
                                                pb::Answer& answer);
/// The one that waits with files of that id; null: none does.
[[nodiscard]] const pb::DeletedVm* deleted_with_files(const machine::tables& t,
                                                      std::string_view id);

/// What a node that has just started is to look for.
void list_trash(const machine::tables& t, pb::Node& node);
/// What it has found (pb::NodeFiles.trash).
void note_trash(const pb::NodeFiles& told, pb::Node& node);
/// Of a node that is not there, or has not looked: UNSEEN.
[[nodiscard]] pb::TrashedFiles::Seen seen_on(const inventory& in, const pb::DeletedVm& deleted,
                                             node_id node);
/// The nodes that are there and have a good copy of its disks, ascending.
[[nodiscard]] std::vector<std::uint64_t> ready_nodes(const inventory& in,
                                                     const pb::DeletedVm& deleted);

/// `vm undelete` (undelete.cpp)
void undelete_vm(const at_work& w, const pb::VmUndelete& request, pb::Answer& answer);

}  // namespace blixard::state
