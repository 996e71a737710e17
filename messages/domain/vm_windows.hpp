// Which disk and links the next start of a Windows VM has: nodes start it so, and `vm show` says
// it.
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Empty: it has none.
[[nodiscard]] inline std::string own_disk_id(const pb::Vm& vm) {
  for (const auto& disk : vm.disks())
    if (disk.name().empty() && disk.image().empty()) return disk.id();
  return {};
}

[[nodiscard]] inline bool starts_with_emulated_disk(const pb::Vm& vm) {
  if (vm.spec().hardware() != pb::HARDWARE_AUTO) return vm.spec().hardware() != pb::HARDWARE_VIRTIO;
  return vm.windows().virtio_disk().empty() || vm.windows().virtio_disk() != own_disk_id(vm);
}

[[nodiscard]] inline bool starts_with_emulated_links(const pb::Vm& vm) {
  return vm.spec().hardware() != pb::HARDWARE_VIRTIO;
}

}  // namespace blixard
