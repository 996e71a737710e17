// The two files that hold a snapshot's memory. The supervisor creates and uses them; the image
// store keeps and distributes them.
//
//   snapshot_request.memory ─► snapshot_info.memory ─► files of an image
//   pb::Vm.warm ─► make_disks(), with memory_format ─► DATA/images/SHA256 ─► a warm start
//
// A clone keeps the RAM file open and maps it privately. The file must therefore never be modified,
// but it may be unlinked at any time.
#pragma once

#include <string>

#include "messages/schema/warm.pb.h"

namespace blixard::vm {

/// The format of a disk_base that stands for one of the two files. The file is only fetched and
/// verified; no disk is created from it.
inline constexpr const char* memory_format = "memory";

/// Newly written files, not yet synced. The receiver owns them, like the snapshot's disk files.
struct saved_memory {
  std::string ram;       // snapshot_request::target + "-ram": raw and sparse
  std::string state;     // snapshot_request::target + "-state": device state, about 1 MiB
  pb::SavedMemory info;  // the metadata that the node reports
};

}  // namespace blixard::vm
