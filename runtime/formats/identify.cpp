#include "runtime/formats/identify.hpp"

#include <array>

#include "runtime/formats/qcow2.hpp"

namespace blixard::formats {
namespace {

using namespace std::string_view_literals;
using enum file_format;

constexpr std::uint64_t last_sector = UINT64_MAX;

struct signature {
  std::uint64_t at;  // an offset within the first sector, or last_sector
  std::string_view bytes;
  file_format format;
  std::string_view description;
};

/// The first match wins. A fixed vhd starts with guest data, so its footer precedes most rows.
constexpr auto signatures = std::to_array<signature>({
    {0, "QFI\xfb\0\0\0\0"sv, qcow, "an old QEMU disk (qcow)"},
    {0, "QFI\xfb\0\0\0\1"sv, qcow, "an old QEMU disk (qcow)"},
    {0, qcow2_magic, qcow2, "a QEMU disk (qcow2)"},
    {0, "KDMV", vmdk, "a VMware disk (vmdk)"},
    {0, "COWD", vmdk, "a VMware disk (vmdk)"},
    {0, "vhdxfile", vhdx, "a Hyper-V disk (vhdx)"},
    {0x40, "\x7f\x10\xda\xbe", vdi, "a VirtualBox disk (vdi)"},
    {0, "conectix", vhd, "a Virtual PC disk (vhd)"},
    {last_sector, "conectix", vhd, "a Virtual PC disk (vhd)"},
    {0, "# Disk DescriptorFile", vmdk_descriptor, "the description of a VMware disk (vmdk)"},
    {0, "\xbe\xba\xfe\xca", sesparse, "a VMware snapshot (SEsparse)"},
    {0, "QED\0"sv, qed, "a QED disk"},
    {0, "WithoutFreeSpace", parallels, "a Parallels disk"},
    {0, "WithouFreSpacExt", parallels, "a Parallels disk"},
    {last_sector, "koly", dmg, "a macOS disk (dmg)"},  // it can start with compressed data
    {0, "\x1f\x8b", gzip, "compressed with gzip"},
    {0, "\xfd\x37zXZ\0"sv, xz, "compressed with xz"},
    {0, "\x28\xb5\x2f\xfd", zstd, "compressed with zstd"},
    {0, "\x50\x2a\x4d\x18", zstd, "compressed with zstd"},  // by pzstd
    {0, "BZh", bzip2, "compressed with bzip2"},
    {0, "\x04\x22\x4d\x18", lz4, "compressed with lz4"},
    {0, "\x89LZO\0"sv, lzop, "compressed with lzop"},
    {0, "LZIP\x01", lzip, "compressed with lzip"},
    {0, "\x5d\0\0\x80\0\xff"sv, lzma, "compressed with lzma"},
    {0, "Rar!\x1a\x07", rar, "a RAR archive"},
    {0, "VMA\0"sv, vma, "a Proxmox backup"},
    {0, "PK\x03\x04", zip, "a zip archive"},
    {0, "7z\xbc\xaf\x27\x1c", seven_zip, "a 7-Zip archive"},
    {257, "ustar", tar, "a tar archive (an OVA is one)"},
});

}  // namespace

file_type identify(const readable& file) {
  const auto head = file.read(0, sector_bytes);
  const auto tail = last_sector_of(file);
  for (const auto& s : signatures)
    if (s.at == last_sector ? tail.starts_with(s.bytes) : has_at(head, s.at, s.bytes))
      return {s.format, s.description};
  return has_cd_signature(file) ? file_type{cd, "a CD"} : file_type{raw, "a raw disk"};
}

bool has_cd_signature(const readable& file) { return file.read(32769, 5) == "CD001"; }

}  // namespace blixard::formats
