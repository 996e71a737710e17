// The serial number by which a guest identifies a named disk, as in /dev/disk/by-id/virtio-SERIAL.
#pragma once

#include <cstddef>
#include <string>

namespace blixard {

inline constexpr std::size_t serial_max_bytes = 20;  // the limit of virtio-blk

/// The system disk has no name, and so no serial number.
[[nodiscard]] inline std::string serial_of_disk(const std::string& name) {
  return name.substr(0, serial_max_bytes);
}

}  // namespace blixard
