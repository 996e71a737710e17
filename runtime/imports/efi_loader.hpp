// Finds the UEFI boot loader on a disk whose VM was exported without its boot entries. Pure.
//
// Without boot entries, the firmware starts \EFI\BOOT\BOOTX64.EFI, which many installed systems
// lack. The EFI partition is therefore searched with a minimal FAT reader, which lists directories,
// opens no files and trusts no on-disk values.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "runtime/formats/bytes.hpp"

namespace blixard::imports {

struct efi_loader {
  // The loader's partition, as a boot entry identifies it.
  std::uint32_t number = 0;  // starts at 1
  std::uint64_t first_block = 0;
  std::uint64_t blocks = 0;
  std::string id;  // the partition GUID, or the four-byte MBR signature

  std::string path;   // "\EFI\debian\shimx64.efi"
  std::string title;  // "debian"; empty for the default loader, which needs no entry
};

/// Prefers an operating system's own loader to the one in \EFI\BOOT, and shim to the loader that
/// shim starts.
[[nodiscard]] std::optional<efi_loader> find_loader(const formats::readable& disk);

}  // namespace blixard::imports
