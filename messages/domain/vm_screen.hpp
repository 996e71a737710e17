// Determines which VMs have a screen: a graphics card, a keyboard and a tablet.
//
// Only VMs that boot through firmware, from a disk or a CD, have one. A VM that boots a kernel
// directly may be a microvm, which has no bus for these devices, and its kernel uses the serial
// console.
#pragma once

#include <cstddef>

#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

/// The most screenshot or VNC data in one request or answer. Each viewer has one in flight in each
/// direction, on a connection that also carries heartbeats.
inline constexpr std::size_t screen_chunk_bytes = 64 * limits::KiB;

/// VMs from the first releases lack `boots_own_disk`; only their image shows that they may boot
/// from disk.
[[nodiscard]] inline bool may_have_screen(const pb::VmSpec& spec) {
  return spec.backend() != pb::BACKEND_PROCESS && spec.qemu().kernel().empty() &&
         (spec.boots_own_disk() || !spec.image().empty() || !spec.qemu().disk_image().empty() ||
          spec.cdrom_first());
}

[[nodiscard]] inline bool has_screen(const pb::VmSpec& spec) {
  return spec.screen() && may_have_screen(spec);
}

}  // namespace blixard
