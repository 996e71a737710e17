#include "runtime/imports/efi_loader.hpp"

#include <algorithm>
#include <array>
#include <string_view>
#include <utility>
#include <vector>

#include "runtime/formats/partitions.hpp"
#include "runtime/imports/text.hpp"

namespace blixard::imports {
namespace {

using namespace std::string_view_literals;
using formats::little;
using formats::readable;
using formats::sector_bytes;

constexpr std::size_t directory_max_bytes = 256 * 1024;
constexpr std::size_t systems_max = 32;
constexpr std::size_t efi_partitions_max = 4;
constexpr std::uint64_t fat_entry_bytes = 32;

/// In order of preference. Windows is tried after these, because GRUB can start both systems of a
/// dual-boot disk.
constexpr std::array loaders{"shimx64.efi"sv,         "shim.efi"sv,   "grubx64.efi"sv,
                             "systemd-bootx64.efi"sv, "loader.efi"sv, "refind_x64.efi"sv};

std::vector<efi_loader> efi_partitions(const readable& disk) {
  std::vector<efi_loader> out;
  for (const auto& one : formats::partitions_of(disk).partitions)
    if (one.is_efi_system && out.size() < efi_partitions_max)
      out.push_back({one.number, one.first_block, one.blocks, one.id});
  return out;
}

struct fat_entry {
  std::string name;
  bool is_directory = false;
  std::uint64_t cluster = 0;
};
using fat_directory = std::vector<fat_entry>;

const fat_entry* find_entry(const fat_directory& directory, std::string_view name) {
  const auto it =
      std::ranges::find_if(directory, [&](const auto& e) { return lower(e.name) == name; });
  return it == directory.end() ? nullptr : &*it;
}

/// Reads the directories of a FAT12, FAT16 or FAT32 volume. An invalid volume appears empty.
class fat {
 public:
  fat(const readable& disk, std::uint64_t begin) : disk_(disk) {
    const auto boot = disk.read(begin, sector_bytes);
    const auto sector = little(boot, 11, 2);
    const auto either = [&](std::uint64_t narrow, std::uint64_t wide) {
      return little(boot, narrow, 2) != 0 ? little(boot, narrow, 2) : little(boot, wide, 4);
    };
    if (sector < sector_bytes || sector > 4096 || little(boot, 13, 1) == 0) return;
    cluster_bytes_ = sector * little(boot, 13, 1);
    table_ = begin + sector * little(boot, 14, 2);
    root_ = table_ + sector * either(22, 36) * little(boot, 16, 1);
    data_ = root_ + (little(boot, 17, 2) * fat_entry_bytes + sector - 1) / sector * sector;
    clusters_ = (begin + sector * either(19, 32) - data_) / cluster_bytes_;
    bits_ = little(boot, 22, 2) == 0 ? 32 : clusters_ < 4085 ? 12 : 16;
    root_cluster_ = little(boot, 44, 4);
  }

  [[nodiscard]] fat_directory root() const {
    if (bits_ == 32) return from_cluster(root_cluster_);
    return parse_entries(
        disk_.read(root_, std::min<std::uint64_t>(data_ - root_, directory_max_bytes)));
  }
  /// Lists a directory. The result is empty if `entry` is null or not a directory.
  [[nodiscard]] fat_directory open(const fat_entry* entry) const {
    return entry != nullptr && entry->is_directory ? from_cluster(entry->cluster) : fat_directory{};
  }

 private:
  /// Follows a cluster chain. The size limit also terminates a cyclic chain.
  [[nodiscard]] fat_directory from_cluster(std::uint64_t cluster) const {
    std::string bytes;
    for (std::uint64_t read = 0;
         read < directory_max_bytes && cluster >= 2 && cluster - 2 < clusters_;
         read += cluster_bytes_) {
      bytes += disk_.read(data_ + (cluster - 2) * cluster_bytes_, cluster_bytes_);
      const auto next = little(disk_.read(table_ + cluster * bits_ / 8, 4), 0, 4);
      cluster = bits_ == 32   ? next & 0x0FFF'FFFFU
                : bits_ == 16 ? next & 0xFFFFU
                              : next >> (cluster % 2 * 4) & 0xFFFU;
    }
    return parse_entries(bytes);
  }

  [[nodiscard]] fat_directory parse_entries(std::string_view bytes) const {
    constexpr std::uint64_t part_of_name = 0x0F;
    constexpr std::uint64_t label = 0x08;
    constexpr std::uint64_t directory = 0x10;
    fat_directory out;
    std::string long_name;  // its parts precede the entry, in reverse order
    for (; bytes.size() >= fat_entry_bytes && bytes[0] != '\0';
         bytes.remove_prefix(fat_entry_bytes)) {
      const auto kind = little(bytes, 11, 1);
      const bool is_deleted = bytes[0] == '\xe5';
      if (kind == part_of_name && !is_deleted) {
        if (long_name.size() < 1024)
          long_name.insert(0, std::string{bytes.substr(1, 10)}
                                  .append(bytes.substr(14, 12))
                                  .append(bytes.substr(28, 4)));
        continue;
      }
      auto name = converted(std::exchange(long_name, {}), "UTF-16LE").value_or("");
      name.resize(std::min(name.find('\0'), name.size()));
      if (is_deleted || (kind & label) != 0 || bytes[0] == '.') continue;
      if (const auto suffix = trimmed(bytes.substr(8, 3)); name.empty())
        name = as_utf8(trimmed(bytes.substr(0, 8))) + (suffix.empty() ? "" : "." + as_utf8(suffix));
      const auto high = bits_ == 32 ? little(bytes, 20, 2) : 0;
      out.push_back({std::move(name), (kind & directory) != 0, high << 16U | little(bytes, 26, 2)});
    }
    return out;
  }

  const readable& disk_;
  std::uint64_t cluster_bytes_ = 0;
  std::uint64_t clusters_ = 0;
  std::uint64_t bits_ = 0;  // width of a FAT entry
  std::uint64_t root_cluster_ = 0;
  // Byte offsets on the disk:
  std::uint64_t table_ = 0;
  std::uint64_t root_ = 0;
  std::uint64_t data_ = 0;
};

/// Returns false if the partition has no known loader.
bool find_loader_on(const fat& volume, efi_loader& out) {
  const auto root = volume.root();
  auto systems = volume.open(find_entry(root, "efi"));
  systems.resize(std::min(systems.size(), systems_max));
  const auto select_loader = [&](const std::string& directory, const fat_entry* file,
                                 std::string title) {
    if (file == nullptr || file->is_directory) return false;
    out.path = "\\EFI\\" + directory + "\\" + file->name;
    out.title = std::move(title);
    return true;
  };
  for (const auto loader : loaders)
    for (const auto& system : systems)
      if (const auto files = volume.open(&system);
          lower(system.name) != "boot" &&
          select_loader(system.name, find_entry(files, loader), system.name))
        return true;
  const auto microsoft = volume.open(find_entry(systems, "microsoft"));
  const auto windows = volume.open(find_entry(microsoft, "boot"));
  const auto removable = volume.open(find_entry(systems, "boot"));
  return select_loader("Microsoft\\Boot", find_entry(windows, "bootmgfw.efi"),
                       "Windows Boot Manager") ||
         select_loader("BOOT", find_entry(removable, "bootx64.efi"), {});
}

}  // namespace

std::optional<efi_loader> find_loader(const readable& disk) {
  for (auto& partition : efi_partitions(disk))
    if (find_loader_on(fat{disk, partition.first_block * sector_bytes}, partition))
      return partition;
  return std::nullopt;
}

}  // namespace blixard::imports
