#include "runtime/imports/disk_format.hpp"

#include <algorithm>
#include <bit>
#include <utility>

#include "runtime/formats/identify.hpp"
#include "runtime/formats/qcow2.hpp"
#include "runtime/imports/text.hpp"

namespace blixard::imports {
namespace {

using namespace std::string_view_literals;
using formats::big;
using formats::file_format;
using formats::has_at;
using formats::little;
using formats::part_of;
using formats::readable;
using formats::sector_bytes;
using header_or_error = tl::expected<disk_header, error>;

constexpr std::size_t head_bytes = 64 * 1024;
constexpr std::uint64_t mebibyte = std::uint64_t{1} << 20U;
constexpr const char* convert_hint = "convert it to qcow2 with `qemu-img convert`";

tl::unexpected<error> unusable(std::string why, std::string hint = {}) {
  return tl::unexpected(make_error(errc::unsupported, std::move(why), std::move(hint)));
}
tl::unexpected<error> damaged() {
  return tl::unexpected(
      make_error(errc::invalid_argument, "is incomplete or damaged", "copy or export it again"));
}
tl::unexpected<error> snapshot_delta() {
  return unusable(
      "contains only the changes since a snapshot",
      "delete the VM's snapshots in the source hypervisor to merge them, or export the VM");
}
tl::unexpected<error> large_sectors() {
  return unusable("has 4,096-byte sectors, but only 512-byte sectors are supported");
}
tl::unexpected<error> encrypted() {
  return unusable("is encrypted", "decrypt it in the source hypervisor");
}

header_or_error parse_qcow2(const readable& file) {
  const auto header = formats::parse_qcow2_header(file);
  if (!header) return damaged();
  if (header->version != 2 && header->version != 3)
    return unusable("has qcow version " + std::to_string(header->version), convert_hint);
  if (header->is_encrypted) return encrypted();
  if (header->data_file)
    return unusable("has its data in another file", "merge the two files with `qemu-img convert`");
  if (!header->fits(file.size) || header->has_damaged_name) return damaged();
  return disk_header{.bytes = header->disk_bytes,
                     .snapshots = header->snapshots,
                     .backing = header->backing,
                     .backing_format = header->backing_format};
}

/// Checks that a vmdk descriptor, separate or embedded, has no parent and is not encrypted.
tl::expected<void, error> check_self_contained(std::string_view text) {
  for (const auto line : split(text, '\n')) {
    const auto equals = line.find('=');
    if (equals == line.npos) continue;
    const auto key = lower(trimmed(line.substr(0, equals)));
    const auto value = lower(unquoted(line.substr(equals + 1)));
    if ((key == "parentcid" && value != "ffffffff") ||
        (key == "parentfilenamehint" && !value.empty()))
      return snapshot_delta();
    if (key == "ddb.logicalsectorsize" && value == "4096") return large_sectors();
    if (key.starts_with("encryption.")) return encrypted();
  }
  return {};
}

/// Applies QEMU's limits, so that `--check` finds what the conversion would refuse.
bool is_readable_vmdk_header(std::string_view header, std::uint64_t file_bytes) {
  const auto is_within = [header](std::uint64_t at, unsigned bytes, std::uint64_t most) {
    return little(header, at, bytes) != 0 && little(header, at, bytes) <= most;
  };
  return has_at(header, 0, "KDMV") && is_within(4, 4, 3) &&  // the version
         is_within(20, 8, 0x200000) &&                       // sectors in a grain
         is_within(44, 4, 512) &&                            // grains in a table
         is_within(56, 8, (file_bytes - 1) / sector_bytes);  // the directory's sector
}

header_or_error parse_vmdk(const readable& file, std::string_view head) {
  if (!has_at(head, 0, "KDMV")) return snapshot_delta();  // COWD, ESXi's snapshot format
  const auto sectors = little(head, 12, 8);
  // With a capacity of 0, the data is in the files that the embedded descriptor names.
  if (sectors == 0) return unusable("refers to other files instead of containing data");
  if (sectors > disk_max_bytes / sector_bytes) return damaged();
  if (const auto at = little(head, 28, 8); at != 0) {
    const auto size = std::min(little(head, 36, 8), head_bytes / sector_bytes) * sector_bytes;
    const auto text = file.read(at * sector_bytes, size);
    if (auto self_contained =
            check_self_contained(std::string_view{text}.substr(0, text.find('\0')));
        !self_contained)
      return tl::unexpected(self_contained.error());
  }
  const bool has_footer = little(head, 56, 8) == UINT64_MAX;
  const auto real = file.read(has_footer ? file.size - 2 * sector_bytes : 0, sector_bytes);
  if (!is_readable_vmdk_header(real, file.size) || little(real, 12, 8) != sectors) return damaged();
  return disk_header{.bytes = sectors * sector_bytes, .has_footer = has_footer};
}

/// A vhdx header or region table has its CRC-32C after its signature.
bool is_intact_vhdx_block(std::string_view block, std::string_view signature) {
  std::uint32_t crc = UINT32_MAX;
  for (std::size_t at = 0; at < block.size(); ++at) {
    crc ^= at / 4 == 1 ? 0U : static_cast<unsigned char>(block[at]);
    for (int bit = 0; bit < 8; ++bit) crc = crc >> 1U ^ (crc % 2 * 0x82F63B78);
  }
  return has_at(block, 0, signature) && ~crc == little(block, 4, 4);
}

/// Returns the header, if its file can have such an allocation table.
header_or_error with_table(const readable& file, disk_header out, std::uint64_t block_min_bytes) {
  constexpr std::uint64_t block_max_bytes = 256 * mebibyte;
  const bool is_usable = std::has_single_bit(out.block_bytes) &&
                         out.block_bytes >= block_min_bytes && out.block_bytes <= block_max_bytes &&
                         out.table_at != 0 && out.table_at < file.size;
  return is_usable ? header_or_error{std::move(out)} : damaged();
}

/// The vhdx tables identify their entries by GUID. The first four bytes suffice to distinguish
/// them.
header_or_error parse_vhdx(const readable& file) {
  constexpr std::uint64_t regions_at = 0x30000;
  constexpr std::uint64_t entry_bytes = 32;
  const auto entry = [](std::string_view table, std::uint64_t count, std::uint64_t id) {
    for (std::uint64_t at = 0; at < std::min<std::uint64_t>(count * entry_bytes, table.size());
         at += entry_bytes)
      if (little(table, at, 4) == id) return part_of(table, at, entry_bytes);
    return std::string_view{};
  };
  const auto regions = file.read(regions_at, head_bytes);
  const auto region = [&](std::uint64_t id) {
    return little(entry(part_of(regions, 16, head_bytes), little(regions, 8, 4), id), 16, 8);
  };
  const auto begin = region(0x8B7CA206);
  const auto items = file.read(begin, head_bytes);
  const bool has_header = is_intact_vhdx_block(file.read(0x10000, 4096), "head") ||
                          is_intact_vhdx_block(file.read(0x20000, 4096), "head");
  if (!has_header || !is_intact_vhdx_block(regions, "regi") || !has_at(items, 0, "metadata"))
    return damaged();
  const auto item = [&](std::uint64_t id) {
    const auto found = entry(part_of(items, 32, head_bytes), little(items, 10, 2), id);
    return found.empty() ? std::string{} : file.read(begin + little(found, 16, 4), 8);
  };
  constexpr std::uint64_t has_parent = 2;
  if ((little(item(0xCAA16737), 4, 4) & has_parent) != 0) return snapshot_delta();
  if (little(item(0x8141BF1D), 0, 4) != sector_bytes) return large_sectors();
  return with_table(file,
                    {.bytes = little(item(0x2FA54224), 0, 8),
                     .table_at = region(0x2DC27766),
                     .block_bytes = little(item(0xCAA16737), 0, 4)},
                    mebibyte);
}

header_or_error parse_vhd(const readable& file, std::string_view head) {
  constexpr std::uint64_t fixed = 2;
  constexpr std::uint64_t dynamic = 3;
  const auto footer = formats::last_sector_of(file);
  if (!has_at(footer, 0, "conectix")) return damaged();
  const disk_header out{.bytes = big(footer, 48, 8), .is_plain = big(footer, 60, 4) == fixed};
  if (out.is_plain) return out.bytes < file.size ? header_or_error{out} : damaged();
  // Reject a differencing disk, because QEMU would read its parent's data as zeroes.
  if (big(footer, 60, 4) != dynamic || big(head, 60, 4) != dynamic) return snapshot_delta();
  std::uint32_t sum = 0;
  for (std::size_t at = 0; at < sector_bytes; ++at)
    if (at / 4 != 16) sum += static_cast<std::uint32_t>(big(head, at, 1));
  const auto sparse = file.read(big(head, 16, 8), sector_bytes);
  if (~sum != big(head, 64, 4) || !has_at(sparse, 0, "cxsparse") ||
      big(sparse, 28, 4) * big(sparse, 32, 4) < out.bytes)
    return damaged();
  return with_table(
      file, {.bytes = out.bytes, .table_at = big(sparse, 16, 8), .block_bytes = big(sparse, 32, 4)},
      sector_bytes);
}

header_or_error parse_vdi(const readable& file, std::string_view head) {
  if (const auto type = little(head, 0x4C, 4); type != 1 && type != 2) return snapshot_delta();
  const auto data_bytes = little(head, 0x178, 4) * little(head, 0x184, 4);
  if (data_bytes > file.size || little(head, 0x158, 4) > file.size - data_bytes) return damaged();
  if (little(head, 0x168, 4) == 4096) return large_sectors();
  if (little(head, 0x44, 4) != 0x10001 || little(head, 0x178, 4) != mebibyte ||
      little(head, 0x17C, 4) != 0)
    return unusable("has an unusual version or block size", "export the VM as an OVA");
  if (little(head, 0x180, 4) * mebibyte < little(head, 0x170, 8)) return damaged();
  return with_table(file,
                    {.bytes = little(head, 0x170, 8),
                     .table_at = little(head, 0x154, 4),
                     .block_bytes = mebibyte},
                    mebibyte);
}

header_or_error parse_any(const readable& file, std::string_view format) {
  if (format == "raw") return disk_header{.bytes = file.size, .is_plain = true};
  if (!is_one_of(format, "qcow2 vmdk vhdx vhd vdi"))
    return unusable("has the unsupported format '" + as_utf8(format) + "'", convert_hint);
  // A fixed vhd starts with guest data, so its format cannot be detected reliably.
  if (format != "vhd" && format_of(file) != format)
    return unusable("is declared as " + std::string{format} + ", but has another format");
  const auto head = file.read(0, head_bytes);
  if (format == "qcow2") return parse_qcow2(file);
  if (format == "vmdk") return parse_vmdk(file, head);
  if (format == "vhdx") return parse_vhdx(file);
  return format == "vhd" ? parse_vhd(file, head) : parse_vdi(file, head);
}

/// Parses an extent line, such as:
///   RW 4192256 SPARSE "a-s001.vmdk"
///   RW 8388608 FLAT "a-flat.vmdk" 0
///   RW 2048 ZERO
tl::expected<vmdk_extent, error> parse_extent(std::string_view line) {
  const auto quote = std::min(line.find('"'), line.size());
  const auto words = split(line.substr(0, quote), ' ');
  if (words.size() != 3) return damaged();
  if (is_one_of(words[2], "VMFSSPARSE SESPARSE")) return snapshot_delta();
  if (!is_one_of(words[2], "FLAT VMFS SPARSE ZERO"))
    return unusable("refers to a device on the source host",
                    "clone it into a file in the source hypervisor");
  const auto after_name = trimmed(line.substr(line.rfind('"') + 1));
  const auto bytes = amount(words[1], sector_bytes).value_or(0);
  const auto offset =
      quote == line.size() || after_name.empty() ? 0 : amount(after_name, sector_bytes);
  const vmdk_extent out{.bytes = bytes,
                        .file = std::string{unquoted(line.substr(quote))},
                        .is_sparse = words[2] == "SPARSE",
                        .offset = offset.value_or(0)};
  if (bytes == 0 || bytes > disk_max_bytes || !offset || out.file.empty() != (words[2] == "ZERO"))
    return damaged();
  return out;
}

}  // namespace

std::string_view format_of(const readable& file) {
  const auto format = formats::identify(file).format;
  if (format == file_format::qcow2 || format == file_format::qcow) return "qcow2";
  if (format == file_format::vmdk) return "vmdk";
  if (format == file_format::vhdx) return "vhdx";
  if (format == file_format::vdi) return "vdi";
  return format == file_format::vhd ? "vhd" : "raw";
}

tl::expected<void, error> may_be_raw(const readable& file) {
  const auto type = formats::identify(file);
  const auto what = "is " + std::string{type.description};
  if (type.format == file_format::sesparse) return snapshot_delta();
  if (type.format == file_format::cd)
    return unusable(what, "see `help image add`, and --cdrom in `help vm create`");
  if (type.format == file_format::vma)
    return unusable(what, "unpack it with `vma extract`, and import the directory");
  if (type.is_packed())
    return unusable(what, "unpack it first; for an OVA, import the resulting directory");
  if (type.format != file_format::raw) return unusable(what, convert_hint);
  if (file.size % sector_bytes == 0 && contains(file.read(0, head_bytes), "\0"sv)) return {};
  return unusable("is neither a disk nor a VM descriptor",
                  "use an .ova, .ovf or .vmx file, a Proxmox .conf, a libvirt XML file, or a disk");
}

tl::expected<disk_header, error> header_of(const readable& file, std::string_view format) {
  auto out = parse_any(file, format);
  if (!out) return out;
  if (out->bytes == 0 || out->bytes > disk_max_bytes) return damaged();
  out->bytes = formats::whole_sectors(out->bytes);
  return out;
}

bool is_vmdk_text(const readable& file) {
  return file.size <= head_bytes && format_of(file) == "raw" &&
         contains(lower(ascii_part(file.read(0, head_bytes))), "createtype");
}

tl::expected<std::vector<vmdk_extent>, error> extents_of(const readable& file) {
  auto text = decoded(file.read(0, head_bytes));
  if (!text) return tl::unexpected(text.error());
  std::ranges::replace(*text, '\t', ' ');
  if (auto self_contained = check_self_contained(*text); !self_contained)
    return tl::unexpected(self_contained.error());
  std::vector<vmdk_extent> out;
  for (const auto line : split(*text, '\n')) {
    if (!is_one_of(line.substr(0, line.find(' ')), "RW RDONLY NOACCESS")) continue;
    auto one = parse_extent(line);
    if (!one) return tl::unexpected(one.error());
    out.push_back(std::move(*one));
  }
  if (out.empty()) return damaged();
  if (out.size() > files_max) return unusable("is split into more than 512 files");
  return out;
}

}  // namespace blixard::imports
