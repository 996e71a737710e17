// The machine of a guest that is Windows (apps/manual/how-to/windows.md). Pure.
//
// Windows has no drivers for virtio, and boots from a virtio disk only after it has met one. So its
// own disk is SATA, with an empty virtio disk beside it, the probe. Once the guest has used that
// (windows_hook.hpp), its own disk is virtio at the next start. Its links stay e1000e until its
// owner says otherwise: a fixed address would stay with the old adapter.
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

/// Of its next start; of another guest: nothing.
[[nodiscard]] windows_machine windows_machine_of(const pb::Vm& vm);

/// What its clock shows at a start, as unix time. Windows keeps local time in it: it is as far
/// ahead as in its last run, and at first as the host's zone.
[[nodiscard]] std::int64_t windows_clock_seconds(const pb::Vm& vm, std::int64_t now_seconds,
                                                 std::int64_t host_offset_seconds);

// For QEMU's command line, of a request for Windows.

/// What `-device` takes for its own disk, its seed, and its link number `i`, before their `netdev`.
[[nodiscard]] std::string windows_disk_device(const qemu_request& r, const std::string& node);
[[nodiscard]] std::string windows_seed_device();
[[nodiscard]] std::string windows_link_device(const qemu_request& r, std::size_t i);
/// Behind the model of its processor. Empty for other guests, and without KVM: QEMU would exit.
[[nodiscard]] std::string hyper_v_options(const qemu_request& r);
/// Clock, generation id and probe; nothing for other guests.
void add_windows(std::vector<std::string>& argv, const qemu_request& r);

}  // namespace blixard::vm
