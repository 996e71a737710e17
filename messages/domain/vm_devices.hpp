// Limits and helpers for a VM's CD drives, host devices and I/O limits
// (runtime/state/rules/vm/devices.hpp).
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>

#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

namespace device_limits {
inline constexpr int drives = 4;   // the number of free SATA ports
inline constexpr int of_host = 8;  // host devices per VM
inline constexpr std::uint64_t iops = 100'000'000;
/// Below this rate, a single request would take longer than the guest's timeout.
inline constexpr std::uint64_t bandwidth_min = 64 * limits::KiB;
inline constexpr std::uint64_t bandwidth_max = 1024 * limits::GiB;
}  // namespace device_limits

/// Returns the most recently requested images for the VM's drives. A running VM may have a
/// different number of drives until its next start.
[[nodiscard]] inline const auto& cdroms_of(const pb::Vm& vm) {
  return vm.next().has_devices() ? vm.next().devices().cdroms() : vm.spec().cdroms();
}

[[nodiscard]] inline bool has_cd(const pb::VmSpec& spec) {
  return std::ranges::any_of(spec.cdroms(), [](const std::string& name) { return !name.empty(); });
}

/// Returns true if the VM may boot from a CD. Its firmware then searches both the disk and the
/// drives, whatever is on the disk.
[[nodiscard]] inline bool may_boot_cd(const pb::VmSpec& spec) {
  return spec.qemu().kernel().empty() && has_cd(spec) &&
         (spec.boots_from_cd() || spec.cdrom_first());
}

[[nodiscard]] inline bool is_limited(const pb::IoLimits& io) {
  return io.iops() != 0 || io.bandwidth() != 0;
}

}  // namespace blixard
