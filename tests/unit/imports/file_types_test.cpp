// Compares what `vm import` and `image add` make of the same file.
#include <gmock/gmock.h>

#include <string>
#include <vector>

#include "runtime/images/detect_format.hpp"
#include "runtime/imports/source.hpp"
#include "tests/unit/imports/disks.hpp"

namespace blixard::imports {
namespace {

using namespace std::string_view_literals;

struct file_types : with_disks {
  static constexpr std::size_t file_bytes = 64 * 1024;
  static constexpr std::size_t last_sector = file_bytes - 512;

  static std::string file_with(std::size_t at, std::string_view mark) {
    return std::string(file_bytes, '\0').replace(at, mark.size(), mark);
  }
  /// This and added_as() return the format, or the error and its hint.
  [[nodiscard]] std::string imported_as(std::string_view bytes,
                                        const std::string& name = "a.img") const {
    const auto got = open_source(put(name, bytes), {}).value();
    if (got.vm.problems.empty()) return "as " + got.disks.at(0).extents.at(0).layers.at(0).format;
    return got.vm.problems.front().message + " | " + got.vm.problems.front().hint;
  }
  [[nodiscard]] std::string added_as(std::string_view bytes) const {
    const auto got = images::detect_format(put("a.img", bytes), "a.img");
    return got ? "as " + got->format : got.error().message + " | " + got.error().hint;
  }
};

TEST_F(file_types, both_commands_refuse_a_file_that_is_not_a_raw_disk) {
  const struct {
    std::size_t at;
    std::string_view mark;
    const char* imported;
    const char* added;
  } rows[] = {
      {0, "\x1f\x8b", "is compressed with gzip | unpack it first", "with gzip | gzip -dc"},
      {0, "\xfd\x37zXZ\0"sv, "is compressed with xz | unpack it first", "with xz | xz -dc"},
      {0, "\x28\xb5\x2f\xfd", "is compressed with zstd | unpack", "with zstd | zstd -dc"},
      {0, "BZh", "is compressed with bzip2 | unpack", "with bzip2 | bzip2 -dc"},
      {0, "\x89LZO\0"sv, "is compressed with lzop | unpack", "with lzop | lzop -dc"},
      {0, "\x04\x22\x4d\x18", "is compressed with lz4 | unpack", "with lz4 | lz4 -dc"},
      {0, "LZIP\x01", "is compressed with lzip | unpack", "with lzip | lzip -dc"},
      {0, "Rar!\x1a\x07", "is a RAR archive | unpack", "is a RAR archive | unrar x"},
      {0, "PK\x03\x04", "is a zip archive | unpack", "is a zip archive | unzip"},
      {0, "7z\xbc\xaf\x27\x1c", "is a 7-Zip archive | unpack", "is a 7-Zip archive | 7z x"},
      {0, "VMA\0"sv, "is a Proxmox backup | unpack it with `vma", "Proxmox backup | vma extract"},
      {0, "QED\0"sv, "is a QED disk | convert", "is a QED disk | qemu-img convert"},
      {0, "WithoutFreeSpace", "is a Parallels disk | convert", "Parallels disk | qemu-img"},
      {0, "WithouFreSpacExt", "is a Parallels disk | convert", "Parallels disk | qemu-img"},
      {0, "QFI\xfb\0\0\0\1"sv, "has qcow version 1 | convert", "old QEMU disk (qcow) | qemu-img"},
      {0, "QFI\xfb\0\0\0\4"sv, "has qcow version 4 | convert", "unknown features | qemu-img"},
      {0, "COWD", "contains only the changes", "is a VMware disk (vmdk) | qemu-img"},
      {last_sector, "koly", "is a macOS disk (dmg) | convert", "is a macOS disk (dmg) | qemu-img"},
      {0, "\x50\x2a\x4d\x18", "is compressed with zstd | unpack", "with zstd | zstd -dc"},
      {0, "\x5d\0\0\x80\0\xff"sv, "is compressed with lzma | unpack", "with lzma | xz -dc"},
      {257, "ustar", "is a tar archive (an OVA is one) | unpack",
       "is a tar archive (an OVA is one) | tar -xf"},
      {0, "\xbe\xba\xfe\xca", "contains only the changes",
       "is a VMware snapshot (SEsparse) | delete"},
  };
  for (const auto& row : rows) {
    const auto file = file_with(row.at, row.mark);
    EXPECT_THAT(imported_as(file), ::testing::HasSubstr(row.imported));
    EXPECT_THAT(added_as(file), ::testing::HasSubstr(row.added));
    EXPECT_EQ(imported_as(file, "a.raw"), "as raw") << "a declared format is not probed";
  }
}

TEST_F(file_types, both_commands_accept_raw_and_qcow2_disks) {
  shell("qemu-img create -f qcow2 new 1M; qemu-img create -f qcow2 -o compat=0.10 old 1M");
  for (const auto* name : {"new", "old"}) {
    EXPECT_EQ(imported_as(read_file(at(name)).value()), "as qcow2");
    EXPECT_EQ(added_as(read_file(at(name)).value()), "as qcow2");
  }
  EXPECT_EQ(imported_as(file_with(510, "\x55\xaa")), "as raw");
  EXPECT_EQ(added_as(file_with(510, "\x55\xaa")), "as raw");
}

TEST_F(file_types, a_cd_is_an_image_but_not_a_vm) {
  auto cd = file_with(32769, "CD001");
  for (const auto& file : {cd, std::string{cd}.replace(510, 2, "\x55\xaa")}) {
    EXPECT_THAT(imported_as(file), ::testing::HasSubstr("is a CD | see `help image add`"));
    EXPECT_EQ(added_as(file), "as raw");
  }
}

TEST_F(file_types, a_fixed_vhd_is_imported_whatever_its_data_starts_with) {
  shell("qemu-img create -f vpc -o subformat=fixed,force_size fixed 1M");
  patch("fixed", 0, "\x1f\x8b");
  EXPECT_EQ(imported_as(read_file(at("fixed")).value()), "as raw");
}

}  // namespace
}  // namespace blixard::imports
