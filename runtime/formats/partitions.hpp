// Lists the partitions of a disk, from its GPT or else its MBR. Pure. Checksums are not verified,
// the backup GPT and logical partitions are not read, and a partition may lie outside the disk.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "runtime/formats/bytes.hpp"

namespace blixard::formats {

inline constexpr std::size_t partitions_max = 128;

struct partition {
  std::uint32_t number = 0;  // starts at 1
  std::uint64_t first_block = 0;
  std::uint64_t blocks = 0;
  std::string id;  // the partition GUID, or the four-byte MBR signature
  bool is_efi_system = false;
  bool is_for_bios = false;  // GPT only: BIOS boot code uses it
};

struct partition_table {
  bool is_gpt = false;
  bool is_unreadable = false;         // the GPT's entries are missing or malformed
  std::vector<partition> partitions;  // without unused entries
};

/// Returns true if the first sector ends with the signature of a boot sector.
[[nodiscard]] bool has_boot_signature(const readable& disk);
/// Looks for a GPT in the second block of `block_bytes` bytes.
[[nodiscard]] partition_table partitions_of(const readable& disk,
                                            std::uint64_t block_bytes = sector_bytes);

}  // namespace blixard::formats
