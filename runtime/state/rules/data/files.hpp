// Tracks which VM files the nodes keep, and which files they must delete.
//
// Files are deleted only when their VM is deleted, or when a user names them in `disk delete`.
// Their ids are then added to pb::Node.removals, and stay there until the node reports that it has
// deleted them. A node that is down when a VM is deleted therefore deletes the files when it is
// back.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/fleet.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

/// The ids of the files that each node must delete.
using removal_lists = std::map<node_id, std::vector<std::string>>;

/// Adds the VM's files to `lists` for every node that has some, other than `except`, which has
/// already deleted them.
void add_removals(const pb::Vm& vm, node_id except, removal_lists& lists);
/// Appends the ids to each node's pb::Node.removals. Files that do not fit in that list stay on the
/// node as set-aside files.
void request_removals(fleet& all, const removal_lists& lists);
/// Cancels the pending deletion of the VM's files on `node`, because the VM uses them again. For a
/// VM from the first release only the node has the ids, so the files are matched by the VM's name.
void withdraw_removals(fleet& all, const pb::Vm& vm, node_id node);
/// Removes the VM from the VM table. Its files go to the trash (trash.hpp), or are deleted on all
/// nodes. `clean` is the node that has already deleted its files, if any.
void delete_vm(const command_context& w, const pb::Vm& vm, node_id clean);
/// Overload for deleting many VMs. The caller passes `removals` to request_removals() at the end,
/// so that each node's record is rewritten only once.
void delete_vm(const command_context& w, const pb::Vm& vm, node_id clean, removal_lists& removals);
/// Lists the disks that the VM has given up as set-aside files of their nodes, so that they are
/// shown even though those nodes are down.
void list_abandoned_disks(fleet& all, const pb::Vm& before, const pb::Vm& after);

}  // namespace blixard::state
