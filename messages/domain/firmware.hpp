// What starts a VM, and the disk on which its firmware keeps what it must remember.
//
//   0          UEFI's variables, as OVMF has them in flash
//   528 KiB    what a node has last done to them (runtime/vm/qemu/firmware_disk.hpp)
//   1 MiB      the TPM's state, up to the end
//
// It is one of the VM's disks (pb::Vm.disks), so that it has copies, and is in snapshots, backups
// and the trash as they are. But it is nobody's to attach, counts against no quota, and its guest
// does not see it as a disk. A VM that has one keeps it for life.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// pb::Disk.name and pb::ImageFile.disk of it. No disk of a user can have this name.
inline constexpr std::string_view firmware_disk_name = "_firmware";
inline constexpr std::uint64_t firmware_disk_bytes = 4 * 1024 * 1024;

[[nodiscard]] inline bool is_firmware(const pb::Disk& disk) noexcept {
  return disk.name() == firmware_disk_name;
}
[[nodiscard]] inline bool is_firmware(const pb::ImageFile& file) noexcept {
  return file.disk() == firmware_disk_name;
}

/// Null: it has none.
[[nodiscard]] inline const pb::Disk* firmware_disk_of(const pb::Vm& vm) noexcept {
  const auto it = std::ranges::find_if(vm.disks(), [](const auto& d) { return is_firmware(d); });
  return it == vm.disks().end() ? nullptr : &*it;
}

/// With secure boot or without.
[[nodiscard]] inline bool is_uefi(const pb::VmSpec& spec) noexcept {
  return spec.firmware() == pb::FIRMWARE_UEFI || spec.firmware() == pb::FIRMWARE_SECURE;
}

/// As `--firmware` takes it.
[[nodiscard]] inline std::string_view firmware_name(const pb::VmSpec& spec) noexcept {
  return spec.firmware() == pb::FIRMWARE_SECURE ? "secure" : is_uefi(spec) ? "uefi" : "bios";
}

}  // namespace blixard
