// Determines whether a Windows VM next starts with emulated or virtio disk and network devices.
// Nodes use it to start the VM, and `vm show` to report it.
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Returns the id of the VM's own disk, or an empty string if it has none.
[[nodiscard]] inline std::string own_disk_id(const pb::Vm& vm) {
  for (const auto& disk : vm.disks())
    if (disk.name().empty() && disk.image().empty()) return disk.id();
  return {};
}

[[nodiscard]] inline bool starts_with_emulated_disk(const pb::Vm& vm) {
  if (vm.spec().hardware() != pb::HARDWARE_AUTO) return vm.spec().hardware() != pb::HARDWARE_VIRTIO;
  return vm.windows().virtio_disk().empty() || vm.windows().virtio_disk() != own_disk_id(vm);
}

[[nodiscard]] inline bool starts_with_emulated_nics(const pb::Vm& vm) {
  return vm.spec().hardware() != pb::HARDWARE_VIRTIO;
}

}  // namespace blixard
