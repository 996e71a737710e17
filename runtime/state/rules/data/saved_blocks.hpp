// The blocks that the nodes have saved before overwriting them (runtime/disks/files/
// saved_blocks.hpp), and `disk undo`, which puts them back in a copy of the disk.
//
// The new disk has Disk.undone_from until its node has created the file and confirmed its check.
#pragma once

#include "messages/schema/cluster.pb.h"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Replaces the sets of the reporting node. `name` is the one by which commands know the disk.
void record_saved_blocks(const command_context& w, pb::Disk& disk, const pb::CopiesChange& report,
                         std::string_view tenant, const std::string& name);

void undo_disk(const command_context& w, const pb::DiskUndo& request, pb::Answer& answer);

}  // namespace blixard::state
