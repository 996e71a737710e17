// Makes the files that a node has restored or imported the replicas of a VM or a detached disk.
// Nothing is copied, so the data needs its room once, and is replicated like any idle disk.
//
//   client   dry run, with `tried_on`    chooses the nodes
//   node     `only_check`                says which files are needed, and their pools and sizes
//   node     the files are in place      one entry creates or changes the VM, and ends the task
//
// All three run the same steps, first on a copy of the state, so a refusal changes nothing. The
// last one does not ask for capacity again: rather than lose its download, a VM waits for a node.
#pragma once

#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Gives a VM that is only planned a replica where the client should upload its files.
void show_node_for_files(const inventory& in, node_id client, bool counts_trash, pb::Vm& planned);

/// Applies a request that has pb::BackupReturn.adopts.
void adopt_restored_files(const command_context& w, const pb::BackupReturn& request,
                          pb::Answer& answer);

}  // namespace blixard::state
