// Fuzzes runtime/formats, and the decisions that imports and the firmware detection base on it. The
// input describes a sparse file, so that a short input reaches tables that lie far apart.
#include <algorithm>

#include "runtime/formats/identify.hpp"
#include "runtime/formats/partitions.hpp"
#include "runtime/formats/qcow2.hpp"
#include "runtime/formats/tar_header.hpp"
#include "runtime/imports/disk_format.hpp"
#include "runtime/imports/tar.hpp"
#include "runtime/vm/qemu/firmware.hpp"
#include "tests/fuzz/fuzz.hpp"

namespace blixard::fuzz {
namespace {

using namespace std::string_view_literals;
using formats::file_format;

constexpr std::size_t unit_bytes = 4;  // of sizes and offsets in the input
constexpr std::size_t read_max_bytes = 2 << 20U;

/// The input is the file's size, and then the offset, length and bytes of each part with data.
std::string file_from(input in) {
  std::string out(in.word() * unit_bytes, '\0');
  out.resize(out.size() + in.byte() % unit_bytes);
  while (!in.empty()) {
    const auto at = std::min(in.word() * unit_bytes, out.size());
    in.text(in.word()).copy(out.data() + at, out.size() - at);
  }
  return out;
}

std::string sparse(std::size_t size, std::vector<std::pair<std::size_t, std::string_view>> parts) {
  auto out = word_bytes(size / unit_bytes) + '\0';
  for (const auto& [at, bytes] : parts)
    out += word_bytes(at / unit_bytes) + counted(std::string(at % unit_bytes, '\0').append(bytes));
  return out;
}

void check_qcow2(const formats::readable& file, file_format format) {
  const auto header = formats::parse_qcow2_header(file);
  CHECK_EQ(header.has_value(), format == file_format::qcow2 || format == file_format::qcow);
  const auto first = formats::first_qcow2_cluster(file, 4096);
  CHECK(first.empty() || (header && first.size() <= header->cluster_bytes));
  if (!header) return;
  CHECK_LE(header->backing.size(), formats::qcow2_header::name_max_bytes);
  const auto imported = imports::header_of(file, "qcow2");
  if (!imported) return;
  // An import must know of every file that the header names.
  const auto head = file.read(0, 80);
  CHECK_EQ(imported->backing.size(), formats::big(head, 8, 8) == 0 ? 0 : formats::big(head, 16, 4));
  CHECK(header->version == 2 || (formats::big(head, 72, 8) & 4U) == 0);
}

void check_partitions(const formats::readable& file, std::string_view bytes) {
  bool may_need_uefi = false;
  for (const std::uint64_t block_bytes : {512U, 4096U}) {
    const auto table = formats::partitions_of(file, block_bytes);
    CHECK(!table.is_unreadable || (table.is_gpt && table.partitions.empty()));
    may_need_uefi = may_need_uefi || table.is_unreadable;
    std::uint32_t previous = 0;
    for (const auto& one : table.partitions) {
      CHECK(one.number > previous && one.number <= formats::partitions_max);
      CHECK_EQ(one.id.size(), table.is_gpt ? 16U : 4U);
      previous = one.number;
      may_need_uefi = may_need_uefi || one.is_efi_system;
    }
  }
  const auto firmware = vm::firmware_of(bytes);
  CHECK(firmware == pb::FIRMWARE_NONE || formats::has_boot_signature(file));
  CHECK(firmware == pb::FIRMWARE_NONE || firmware == pb::FIRMWARE_BIOS || may_need_uefi);
}

void check_tar(const formats::readable& file) {
  auto block = file.read(0, formats::sector_bytes);
  formats::tar_attributes{}.add_pax_records(whole(block).text());
  // The fuzzer rarely finds a valid checksum, so a header is also built from the file's bytes.
  const formats::tar_header built{
      static_cast<char>(formats::big(block, 8, 1)), file.read(9, 100).c_str(),
      std::min(formats::little(block, 0, 8), formats::tar_header::entry_max_bytes)};
  const auto header = formats::parse_tar_header(block).value_or(built);
  block = formats::encode_tar_header(header, file.size);
  CHECK(formats::parse_tar_header(block) == header);
  block[file.size % 148] ^= 1;  // a byte before the checksum
  CHECK(!formats::parse_tar_header(block));
  if (const auto members = imports::members_of(file))
    for (const auto& m : *members) CHECK(m.offset <= file.size && m.bytes <= file.size - m.offset);
}

}  // namespace

void one(input in) {
  const auto bytes = file_from(in);
  const auto in_memory = formats::in_memory(bytes);
  const formats::readable file{bytes.size(), [&](std::uint64_t at, std::size_t size) {
                                 CHECK_LE(size, read_max_bytes);
                                 return in_memory.read(at, size);
                               }};
  const auto type = formats::identify(file);
  CHECK(!type.description.empty());
  CHECK(type.format == file_format::raw || !imports::may_be_raw(file));
  if (const auto header = imports::header_of(file, imports::format_of(file)))
    CHECK(header->bytes != 0 && header->bytes % formats::sector_bytes == 0 &&
          (!header->is_plain || header->bytes <= formats::whole_sectors(file.size)));
  check_qcow2(file, type.format);
  check_partitions(file, bytes);
  check_tar(file);
}

std::vector<std::string> examples() {
  constexpr auto efi = "\x28\x73\x2a\xc1\x1f\xf8\xd2\x11\xba\x4b\x00\xa0\xc9\x3e\xc9\x3b"sv;
  constexpr auto gpt_table = "\2\0\0\0\0\0\0\0\4\0\0\0\x80"sv;
  constexpr auto vhd_size_and_type = "\0\0\0\0\0\0\2\0\0\0\0\0\0\0\0\2"sv;
  const auto pax = formats::encode_tar_header({'x', "pax", 22}, 0) + "10 size=5\n12 path=a.b\n";
  const auto member = formats::encode_tar_header({'0', "a.ovf", 5}, 0);
  return {
      sparse(2048, {{0, "QFI\xfb\0\0\0\3\0\0\0\0\0\0\1\0\0\0\0\4\0\0\0\x09\0\0\0\0\0\1\0\0"sv},
                    {36, "\0\0\0\1\0\0\0\0\0\0\2\0"sv},
                    {103, "\x68\xe2\x79\x2a\xca\0\0\0\3raw\0\0\0\0\0DATA\0\0\0\1d"sv},
                    {256, "base"},
                    {518, "\4"},
                    {1030, "\6"}}),
      sparse(2048, {{0, "\xeb"},
                    {510,
                     "\x55\xaa"
                     "EFI PART"},
                    {584, gpt_table},
                    {1024, efi},
                    {1152, "Hah!IdontNeedEFI"}}),
      sparse(9216, {{510, "\x55\xaa"}, {4096, "EFI PART"}, {4168, gpt_table}, {8192, efi}}),
      sparse(34816, {{450, "\xef"}, {510, "\x55\xaa"}, {32769, "CD001"}}),
      sparse(3072, {{0, pax}, {1024, member}}),
      sparse(2048, {{0, "KDMV"}, {12, "\1"}, {28, "\1"}, {36, "\1"}, {512, "parentCID=ffffffff"}}),
      sparse(1024, {{512, "conectix"}, {560, vhd_size_and_type}}),
      sparse(1024, {{0x40, "\x7f\x10\xda\xbe"}, {0x4c, "\1"}, {0x171, "\2"}}),
      sparse(0x30400, {{0, "vhdxfile"},
                       {0x30000, "regi\0\0\0\0\1"sv},
                       {0x30010, "\x06\xa2\x7c\x8b"},
                       {0x30021, "\2"},
                       {512, "metadata\0\0\2"sv},
                       {544, "\x1d\xbf\x41\x81"},
                       {561, "\1"},
                       {576, "\x24\x42\xa5\x2f"},
                       {593, "\1"},
                       {769, "\2"}}),
      sparse(1024, {{0, "\x1f\x8b"}, {512, "koly"}}),
      sparse(64, {{0, "10 size=5\n22 GNU.sparse.major=1\n"}})};
}

}  // namespace blixard::fuzz
