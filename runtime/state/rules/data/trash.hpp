// The trash: deleted VMs that can still be undeleted.
//
//   vm delete ─► deleting ─► in the trash ─► vm undelete ─► stopped, with its disks
//       │                        └─► retention expired, drive filling, `trash delete` ─► removals
//       └─► with --now ────────────────────────────────────────────────────────────────► removals
//
// The trash is only a table; the files stay where they are. A node deletes them only when their ids
// are in its removals (files.hpp), and they are added there by the same entry that removes the VM
// from the trash. A VM in the trash therefore still has its files, even on a node that was down or
// lagging.
//
// A VM in the trash holds no name, address, quota or secret. Each node with a replica of its disks
// lists it (pb::Node.trash), and reports whether the files exist and how large they are. A disk
// that a user creates or grows must leave them that space. Rebuilds, failovers, drains and restores
// may take it, because they protect data that is in use. Nothing is purged for an allocation: a
// node purges only when its drive is about to fill, and that becomes a problem (pb::Node.purges).
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/data/files.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

inline constexpr std::uint32_t default_keep_deleted_seconds = 24 * 3600;
/// Beyond this limit, or a node's (node_trash_max), a VM of the deleting tenant is discarded, or
/// else one of the tenant that has the most there. That is the oldest, but none with a disk goes
/// while any without one is left.
inline constexpr std::size_t trash_max = 10'000;
inline constexpr int early_purges_max = 16;  // tenants in pb::Node.purges

/// Returns false and sets the error in `answer` if the deletion would destroy data that the trash
/// cannot keep, without the user's consent.
[[nodiscard]] bool check_deletion(const command_context& w, const pb::VmAction& how,
                                  const pb::Vm& vm, pb::Answer& answer);
/// Returns false and explains that in `verdict` if a replica that the VM's new disks get, when they
/// are created on `first`, would take the space of the trash.
[[nodiscard]] bool replicas_spare_trash(const command_context& w, const pb::Vm& vm, node_id first,
                                        pb::Decision& verdict);
/// Sets the error for a disk that the trash keeps off the node, and returns false.
bool refuse_for_trash(node_id node, const describe::reason& why, std::uint32_t level,
                      pb::Answer& answer);

/// Decides whether the VM will go to the trash (pb::Vm.trashing). Called when its deletion starts.
void decide_trashing(const command_context& w, const pb::VmAction& how, pb::Vm& vm);
/// Marks earlier VMs with the same name in the trash as superseded, so that none of them is
/// mistaken for `vm`. Called when `vm` is removed from the VM table.
void supersede(const command_context& w, const pb::Vm& vm);
/// Stores a VM that was removed from the VM table in the trash. Adds the files that are not kept to
/// `removals`, except for the node `clean`, which has already deleted them.
void put_into_trash(const command_context& w, const pb::Vm& vm, node_id clean,
                    removal_lists& removals);
/// Removes the entry from the trash. The caller must reuse or delete its files.
void remove_from_trash(const command_context& w, const std::string& key);

/// Returns the VM as a stopped VM without a node, to which the rules for replicas apply.
[[nodiscard]] pb::Vm as_stopped_vm(const pb::DeletedVm& deleted);
/// Stores the replicas of `vm`, which came from as_stopped_vm(), in the entry `key`.
void store_trashed_replicas(const command_context& w, const std::string& key, const pb::Vm& vm);

/// Returns null and sets the error in `answer` if no VM in the trash matches.
[[nodiscard]] const pb::DeletedVm* find_deleted(const machine::tables& t, const pb::TrashRef& which,
                                                pb::Answer& answer);
/// Returns the VM in the trash that owns the files with this id, or null.
[[nodiscard]] const pb::DeletedVm* deleted_with_files(const machine::tables& t,
                                                      std::string_view id);

/// Returns true if a VM in the trash has a disk that has yet to be created from the image. For an
/// imported VM, the image is the only copy of its data.
[[nodiscard]] bool is_needed_by_trash(const machine::tables& t, const pb::Image& image);

/// Fills in pb::Node.trash for a node that has just started, so that it checks for those files.
void list_trash(const machine::tables& t, pb::Node& node);
/// Fills in what a registration keeps about the trash. `old` is the node's record, or null.
void carry_over_trash(const machine::tables& t, const pb::Node* old, bool is_update,
                      pb::Node& node);
/// Records which files in the trash the node has found (pb::NodeFiles.trash).
void apply_trash_report(const pb::NodeFiles& report, pb::Node& node);
/// Returns whether the node has found the VM's files: UNSEEN if it is down or has not checked yet.
[[nodiscard]] pb::TrashedFiles::Seen files_status_on(const inventory& in,
                                                     const pb::DeletedVm& deleted, node_id node);
/// Returns the nodes that are up and have found their in-sync replica of the VM's disks, ascending.
[[nodiscard]] std::vector<std::uint64_t> ready_nodes(const inventory& in,
                                                     const pb::DeletedVm& deleted);

/// Applies `vm undelete`. Defined in undelete.cpp.
void undelete_vm(const command_context& w, const pb::VmUndelete& request, pb::Answer& answer);

/// Has a VM that is being deleted go to the trash.
void send_to_trash(pb::Vm& vm);
/// Stores a VM that the cluster does not have, stopped, by the rules of `vm undelete`. `name` is a
/// new name, or empty.
void bring_back_vm(const command_context& w, pb::Vm vm, const std::string& name,
                   pb::Answer& answer);

}  // namespace blixard::state
