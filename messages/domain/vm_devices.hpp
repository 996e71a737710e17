// What a VM as the cluster knows it says about its drives (runtime/state/rules/vm/devices.hpp).
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>

#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

namespace device_limits {
inline constexpr int drives = 4;   // the SATA ports that are left
inline constexpr int of_host = 8;  // devices that a VM has
inline constexpr std::uint64_t iops = 100'000'000;
/// Below it one request of a guest takes longer than the guest waits.
inline constexpr std::uint64_t bandwidth_min = 64 * limits::KiB;
inline constexpr std::uint64_t bandwidth_max = 1024 * limits::GiB;
}  // namespace device_limits

/// The images in its drives as they were asked for last. One that runs may have fewer or more
/// drives until its next start.
[[nodiscard]] inline const auto& cdroms_of(const pb::Vm& vm) {
  return vm.next().has_devices() ? vm.next().devices().cdroms() : vm.spec().cdroms();
}

[[nodiscard]] inline bool has_cd(const pb::VmSpec& spec) {
  return std::ranges::any_of(spec.cdroms(), [](const std::string& name) { return !name.empty(); });
}

/// Whatever its disk has, or lacks: the firmware looks for a system there and in its drives.
[[nodiscard]] inline bool may_boot_cd(const pb::VmSpec& spec) {
  return spec.qemu().kernel().empty() && has_cd(spec) &&
         (spec.boots_from_cd() || spec.cdrom_first());
}

[[nodiscard]] inline bool is_limited(const pb::IoLimits& io) {
  return io.iops() != 0 || io.bandwidth() != 0;
}

}  // namespace blixard
