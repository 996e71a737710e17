// The virtual hardware of Windows guests (apps/manual/how-to/windows.md). Pure.
//
// Windows ships without virtio drivers, and can boot from a virtio disk only after it has seen one.
// The VM's own disk therefore starts on SATA, next to an empty virtio disk called the probe. Once
// the guest has used the probe (windows_hook.hpp), the own disk becomes virtio at the next start.
// NICs stay e1000e until the user changes them, because a static address would stay with the old
// adapter.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "runtime/vm/qemu/qemu.hpp"

namespace blixard::pb {
class Vm;
}

namespace blixard::vm {

inline constexpr const char* probe_disk_id = "probe";

/// Returns the Windows hardware for the VM's next start. The result is empty for other guests.
[[nodiscard]] windows_machine windows_machine_of(const pb::Vm& vm);

/// Returns the RTC's initial value, as Unix time. Windows keeps local time in the RTC, so this
/// applies the offset from the last run or, at first, the offset of the host's time zone.
[[nodiscard]] std::int64_t windows_clock_seconds(const pb::Vm& vm, std::int64_t now_seconds,
                                                 std::int64_t host_offset_seconds);

// The following functions build parts of QEMU's command line.

/// Return the `-device` values for the own disk, the seed, and NIC number `i` (without `netdev`).
[[nodiscard]] std::string windows_disk_device(const qemu_request& r, const std::string& node);
[[nodiscard]] std::string windows_seed_device();
[[nodiscard]] std::string windows_link_device(const qemu_request& r, std::size_t i);
/// Returns the Hyper-V options to append to the CPU model. Empty for other guests, and without KVM,
/// where QEMU would reject them.
[[nodiscard]] std::string hyper_v_options(const qemu_request& r);
/// Appends the RTC, the VM generation id and the probe disk. Does nothing for other guests.
void add_windows(std::vector<std::string>& argv, const qemu_request& r);

}  // namespace blixard::vm
