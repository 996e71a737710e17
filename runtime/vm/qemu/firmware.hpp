// Detects which firmware can boot a disk, from its first sectors and without mounting it.
//
//   boot code in the first sector          BIOS
//   an EFI system partition                UEFI, even with leftover boot code before a GPT
//   both, and a BIOS boot partition        both, like most cloud images
//   a GPT that cannot be parsed            UEFI, unless there is boot code
//   none of these                          none: a data disk
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"

namespace blixard::vm {

/// How much of a disk to read. This covers a GPT with any block size.
inline constexpr std::size_t firmware_head_bytes = 64 * 1024;

/// Returns the firmware for a disk that starts with `head`; FIRMWARE_NONE for less than a sector.
/// Pure.
[[nodiscard]] pb::Firmware firmware_of(std::string_view head);

/// Returns the start of the disk in an image, as a guest would read it. Returns an empty string if
/// it is unreadable, or would need QEMU to read (compressed, or in a backing file).
[[nodiscard]] std::string head_of_disk(const std::string& path, std::string_view format);

}  // namespace blixard::vm
