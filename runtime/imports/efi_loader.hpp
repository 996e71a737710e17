// What UEFI is to start from a disk whose VM has left its boot entries behind. Pure.
//
// A firmware without entries starts \EFI\BOOT\BOOTX64.EFI, and many installed systems have no such
// file. So the EFI partition is looked through: a reader of FAT's folders, which opens no file and
// trusts no number.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "runtime/imports/bytes.hpp"

namespace blixard::imports {

struct efi_loader {
  // Its partition, as a boot entry names it.
  std::uint32_t number = 0;  // from 1
  std::uint64_t first_block = 0;
  std::uint64_t blocks = 0;
  std::string id;  // the partition's GUID, or the four bytes of an MBR's signature

  std::string path;   // "\EFI\debian\shimx64.efi"
  std::string title;  // "debian"; empty: it is the one that needs no entry
};

/// A system's own loader rather than \EFI\BOOT's, and shim rather than what shim starts.
[[nodiscard]] std::optional<efi_loader> find_loader(const readable& disk);

}  // namespace blixard::imports
