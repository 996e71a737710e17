#include "runtime/vm/qemu/firmware.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdint>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/file_io.hpp"

namespace blixard::vm {
namespace {

using namespace std::string_view_literals;

constexpr std::size_t type_bytes = 16;
// Partition type GUIDs in on-disk form, where the first three fields are little-endian.
constexpr std::string_view efi_system =
    "\x28\x73\x2a\xc1\x1f\xf8\xd2\x11\xba\x4b\x00\xa0\xc9\x3e\xc9\x3b"sv;
constexpr std::array bios_partitions{
    // The BIOS boot partitions of GRUB and FreeBSD.
    "\x48\x61\x68\x21\x49\x64\x6f\x6e\x74\x4e\x65\x65\x64\x45\x46\x49"sv,
    "\x9d\x6b\xbd\x83\x41\x7f\xdc\x11\xbe\x0b\x00\x15\x60\xb8\x4f\x0f"sv};

std::uint64_t number_at(std::string_view bytes, std::size_t at, std::size_t size) {
  std::uint64_t out = 0;
  for (std::size_t i = size; i-- > 0;)
    out = out << 8U | (at + i < bytes.size() ? static_cast<unsigned char>(bytes[at + i]) : 0U);
  return out;
}

std::uint64_t big_endian_at(std::string_view bytes, std::size_t at, std::size_t size) {
  std::uint64_t out = 0;
  for (std::size_t i = 0; i < size; ++i)
    out = out << 8U | (at + i < bytes.size() ? static_cast<unsigned char>(bytes[at + i]) : 0U);
  return out;
}

bool matches_at(std::string_view bytes, std::size_t at, std::string_view what) {
  return at <= bytes.size() && bytes.substr(at).starts_with(what);
}

struct partitions {
  bool gpt = false;
  bool is_unread = false;  // the GPT's table is missing or malformed
  bool efi = false;
  bool bios = false;  // has a partition that only BIOS boot code uses
};

partitions in_gpt(std::string_view head, std::size_t block) {
  constexpr std::uint64_t entries_max = 128;
  constexpr std::uint64_t legacy_bootable = 4;
  partitions out{.gpt = true, .is_unread = true};
  const auto at = number_at(head, block + 72, 8) * block;
  const auto count = std::min(number_at(head, block + 80, 4), entries_max);
  const auto size = number_at(head, block + 84, 4);
  for (std::uint64_t i = 0; i < count && size >= 128 && at < head.size(); ++i) {
    const auto entry = at + i * size;
    if (entry + size > head.size()) break;
    out.is_unread = false;
    const auto type = head.substr(entry, type_bytes);
    out.efi = out.efi || type == efi_system;
    out.bios = out.bios || std::ranges::find(bios_partitions, type) != bios_partitions.end() ||
               (number_at(head, entry + 48, 8) & legacy_bootable) != 0;
  }
  return out;
}

partitions partitions_of(std::string_view head) {
  for (const std::size_t block : {512U, 4096U})  // some images use 4 KiB blocks
    if (matches_at(head, block, "EFI PART")) return in_gpt(head, block);
  partitions out;
  constexpr char efi_type = '\xef';
  for (std::size_t i = 0; i < 4; ++i) out.efi = out.efi || head[446 + 16 * i + 4] == efi_type;
  return out;
}

}  // namespace

pb::Firmware firmware_of(std::string_view head) {
  constexpr std::size_t sector = 512;
  if (head.size() < sector) return pb::FIRMWARE_NONE;
  const bool is_boot_sector = matches_at(head, sector - 2, "\x55\xaa");
  const bool has_code = is_boot_sector && head[0] != '\0';
  const bool is_cd = matches_at(head, 32769, "CD001");  // with boot code: a hybrid ISO
  const auto found = is_boot_sector ? partitions_of(head) : partitions{};
  if (found.is_unread && !has_code) return pb::FIRMWARE_UEFI;  // let UEFI report what it finds
  if (!found.efi) return has_code ? pb::FIRMWARE_BIOS : pb::FIRMWARE_NONE;
  return has_code && (!found.gpt || found.bios || is_cd) ? pb::FIRMWARE_BOTH : pb::FIRMWARE_UEFI;
}

std::string head_of_disk(const std::string& path, std::string_view format) {
  const unique_fd fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  const auto read = [&](std::uint64_t at, std::size_t size) {
    return read_text_at(fd.get(), at, size, {}).value_or("");
  };
  if (format == "raw") return read(0, firmware_head_bytes);
  // qcow2: find the first cluster through the L1 and L2 tables. Guest writes are never compressed.
  constexpr std::uint64_t offset_bits = 0x00ff'ffff'ffff'fe00;
  constexpr std::uint64_t compressed = std::uint64_t{1} << 62U;
  const auto header = read(0, 72);
  const auto cluster_bits = big_endian_at(header, 20, 4);
  if (cluster_bits < 9 || cluster_bits > 21) return {};
  const auto table = big_endian_at(read(big_endian_at(header, 40, 8), 8), 0, 8) & offset_bits;
  if (table == 0) return {};
  const auto first = big_endian_at(read(table, 8), 0, 8);
  if ((first & compressed) != 0 || (first & offset_bits) == 0) return {};
  return read(first & offset_bits, std::min(firmware_head_bytes, std::size_t{1} << cluster_bits));
}

}  // namespace blixard::vm
