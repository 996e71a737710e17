// Which VMs have a screen: a graphics card, a keyboard and a tablet.
//
// Only those that start through a firmware, from a disk or a CD. One that is given a kernel may be
// a microvm, which has no bus for these, and its kernel speaks to the serial console.
#pragma once

#include <cstddef>

#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Of a picture or of VNC, in one request or answer. Each viewer has one under way in each
/// direction, beside heartbeats on one connection.
inline constexpr std::size_t screen_chunk_bytes = 64 * limits::KiB;

/// Of a VM of the first releases only its image says that it may boot from its disk.
[[nodiscard]] inline bool may_have_screen(const pb::VmSpec& spec) {
  return spec.backend() != pb::BACKEND_PROCESS && spec.qemu().kernel().empty() &&
         (spec.boots_own_disk() || !spec.image().empty() || !spec.qemu().disk_image().empty() ||
          spec.cdrom_first());
}

[[nodiscard]] inline bool has_screen(const pb::VmSpec& spec) {
  return spec.screen() && may_have_screen(spec);
}

}  // namespace blixard
