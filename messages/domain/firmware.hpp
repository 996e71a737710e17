// Helpers for a VM's firmware and its firmware disk, which holds the persistent firmware state:
//
//   offset 0   UEFI variables, in OVMF's flash format
//   528 KiB    the last change that a node made to them (runtime/vm/qemu/firmware_disk.hpp)
//   1 MiB      TPM state, up to the end of the disk
//
// The firmware disk is one of pb::Vm.disks, so it is replicated and included in snapshots, backups
// and the trash like any other. But it cannot be attached, does not count against quotas, and is
// not visible to the guest as a disk. A VM keeps its firmware disk until it is deleted.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// The firmware disk's pb::Disk.name and pb::ImageFile.disk. Users cannot give a disk this name.
inline constexpr std::string_view firmware_disk_name = "_firmware";
inline constexpr std::uint64_t firmware_disk_bytes = 4 * 1024 * 1024;

[[nodiscard]] inline bool is_firmware(const pb::Disk& disk) noexcept {
  return disk.name() == firmware_disk_name;
}
[[nodiscard]] inline bool is_firmware(const pb::ImageFile& file) noexcept {
  return file.disk() == firmware_disk_name;
}

/// Returns null if the VM has no firmware disk.
[[nodiscard]] inline const pb::Disk* firmware_disk_of(const pb::Vm& vm) noexcept {
  const auto it = std::ranges::find_if(vm.disks(), [](const auto& d) { return is_firmware(d); });
  return it == vm.disks().end() ? nullptr : &*it;
}

/// Returns true for UEFI, with or without secure boot.
[[nodiscard]] inline bool is_uefi(const pb::VmSpec& spec) noexcept {
  return spec.firmware() == pb::FIRMWARE_UEFI || spec.firmware() == pb::FIRMWARE_SECURE;
}

/// Returns the value as written for `--firmware`.
[[nodiscard]] inline std::string_view firmware_name(const pb::VmSpec& spec) noexcept {
  return spec.firmware() == pb::FIRMWARE_SECURE ? "secure" : is_uefi(spec) ? "uefi" : "bios";
}

}  // namespace blixard
