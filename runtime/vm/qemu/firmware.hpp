// What starts a machine from a disk, by its first sectors: nothing is mounted.
//
//   boot code in the first sector   a BIOS
//   an EFI partition                UEFI, whatever code an earlier system has left before a GPT
//   these, and a BIOS's partition   both, as most images for clouds
//   a GPT that cannot be read here  UEFI, unless there is boot code
//   neither                         nothing: it is a disk of data
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"

namespace blixard::vm {

/// Of a disk's beginning: the table of a GPT ends before, whatever its blocks are.
inline constexpr std::size_t firmware_head_bytes = 64 * 1024;

/// Pure. Of less than a sector: FIRMWARE_NONE.
[[nodiscard]] pb::Firmware firmware_of(std::string_view head);

/// The beginning of the disk in an image, as a machine would read it. Empty: it cannot be had
/// without QEMU (compressed, or in another file), or not at all.
[[nodiscard]] std::string head_of_disk(const std::string& path, std::string_view format);

}  // namespace blixard::vm
