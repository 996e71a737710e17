// What nodes keep of VMs, as the state knows it, and what they are to delete.
//
// Only the owner of a VM has its files deleted, by deleting that, or somebody who names them
// (`disk delete`). A node that is away when a VM is deleted hears of it when it is back: until then
// the ids of the files stand in pb::Node.removals.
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

/// Ids of files that nodes are to delete.
using removal_lists = std::map<node_id, std::vector<std::string>>;

/// Adds what nodes are to delete with the VM; `except` has done so.
void add_removals(const pb::Vm& vm, node_id except, removal_lists& lists);
/// What does not fit into a node's list stays there as kept files.
void ask_for_removals(fleet& all, const removal_lists& lists);
/// The VM comes back to files that somebody gave up and the node has not deleted yet: they are its
/// own again. (Of one of the first release the node alone knows the ids, and what it is called.)
void withdraw_removals(fleet& all, const pb::Vm& vm, node_id node);
/// The VM leaves the list. Its files wait in the trash (trash.hpp), or leave all nodes. `clean`:
/// that one has deleted what was to go.
void delete_vm(const at_work& w, const pb::Vm& vm, node_id clean);
/// The same for one of many: the caller asks for all removals at once, which rewrites each node
/// once.
void delete_vm(const at_work& w, const pb::Vm& vm, node_id clean, removal_lists& removals);
/// Disks that a VM does without from now on: their nodes, which are away, show them all the same.
void list_given_up(fleet& all, const pb::Vm& before, const pb::Vm& after);

/// `disk delete`, and what nodes say of their files.

}  // namespace blixard::state
