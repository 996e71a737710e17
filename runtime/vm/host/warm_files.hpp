// The memory of a snapshot, between the VMs of a node, which make and use its two files, and its
// images, which keep and carry them.
//
//   snapshot_order.memory ─► snapshot_facts.memory ─► files of an image
//   pb::Vm.warm ─► make_disks(), with memory_format ─► DATA/images/SHA256 ─► a start
//
// A copy has the file of the RAM open, and maps it privately: the file must never be written, and
// may lose its name at any time.
#pragma once

#include <string>

#include "messages/schema/warm.pb.h"

namespace blixard::vm {

/// Of a disk_base that is no disk, but one of the two files: it has to be on this node, and whole.
inline constexpr const char* memory_format = "memory";

/// New files, which are the taker's as those of the disks are. Not synced.
struct saved_memory {
  std::string ram;       // snapshot_order::target + "-ram": raw and sparse
  std::string state;     // ... + "-state": the devices, a MiB or so
  pb::SavedMemory info;  // what a node says of them
};

}  // namespace blixard::vm
