#include "runtime/formats/partitions.hpp"

#include <algorithm>
#include <string_view>

namespace blixard::formats {
namespace {

using namespace std::string_view_literals;

// Partition type GUIDs in on-disk form, where the first three fields are little-endian.
constexpr auto efi_system = "\x28\x73\x2a\xc1\x1f\xf8\xd2\x11\xba\x4b\x00\xa0\xc9\x3e\xc9\x3b"sv;
constexpr auto grub_boot = "Hah!IdontNeedEFI"sv;
constexpr auto freebsd_boot = "\x9d\x6b\xbd\x83\x41\x7f\xdc\x11\xbe\x0b\x00\x15\x60\xb8\x4f\x0f"sv;

partition_table read_gpt(const readable& disk, std::string_view header, std::uint64_t block_bytes) {
  constexpr std::size_t entry_min_bytes = 128;
  constexpr std::uint64_t legacy_bootable = 4;
  partition_table out{.is_gpt = true, .is_unreadable = true};
  const auto table_block = little(header, 72, 8);
  const auto count = std::min<std::uint64_t>(little(header, 80, 4), partitions_max);
  const auto size = little(header, 84, 4);
  if (size < entry_min_bytes || table_block > disk.size / block_bytes) return out;
  for (std::uint32_t i = 0; i < count; ++i) {
    const auto at = table_block * block_bytes + i * size;
    const auto entry = disk.read(at, entry_min_bytes);
    if (at + size > disk.size || entry.size() != entry_min_bytes) break;
    out.is_unreadable = false;
    const auto type = part_of(entry, 0, 16);
    if (type.find_first_not_of('\0') == type.npos) continue;
    out.partitions.push_back({.number = i + 1,
                              .first_block = little(entry, 32, 8),
                              .blocks = little(entry, 40, 8) - little(entry, 32, 8) + 1,
                              .id = entry.substr(16, 16),
                              .is_efi_system = type == efi_system,
                              .is_for_bios = type == grub_boot || type == freebsd_boot ||
                                             (little(entry, 48, 8) & legacy_bootable) != 0});
  }
  return out;
}

}  // namespace

bool has_boot_signature(const readable& disk) { return disk.read(510, 2) == "\x55\xaa"; }

partition_table partitions_of(const readable& disk, std::uint64_t block_bytes) {
  if (const auto header = disk.read(block_bytes, sector_bytes); header.starts_with("EFI PART"))
    return read_gpt(disk, header, block_bytes);
  partition_table out;
  if (!has_boot_signature(disk)) return out;
  const auto mbr = disk.read(0, sector_bytes);
  for (std::uint32_t i = 0; i < 4; ++i)
    if (const auto entry = part_of(mbr, 446 + 16 * i, 16); little(entry, 4, 1) != 0)
      out.partitions.push_back({.number = i + 1,
                                .first_block = little(entry, 8, 4),
                                .blocks = little(entry, 12, 4),
                                .id = mbr.substr(440, 4),
                                .is_efi_system = entry[4] == '\xef'});
  return out;
}

}  // namespace blixard::formats
