// Tests how the firmware that a disk needs (BIOS or UEFI) is detected from the disk's first
// sectors.
#include "runtime/vm/qemu/firmware.hpp"

#include <string_view>

#include "runtime/base/os/system.hpp"
#include "tests/unit/vm/support.hpp"

namespace blixard::vm {
namespace {

using namespace std::string_view_literals;
using test::temp_dir;

constexpr auto efi = "\x28\x73\x2a\xc1\x1f\xf8\xd2\x11\xba\x4b\x00\xa0\xc9\x3e\xc9\x3b"sv;
constexpr auto grub = "Hah!IdontNeedEFI"sv;

struct disk {
  std::string bytes = std::string(firmware_head_bytes, '\0');

  void put(std::size_t at, std::string_view what) { bytes.replace(at, what.size(), what); }
  disk& with_boot_signature() {
    put(510, "\x55\xaa");
    return *this;
  }
  disk& with_code() {
    put(0, "\xeb\x63\x90");
    return with_boot_signature();
  }
  /// Adds a GPT with the given partition types and block size.
  disk& with_gpt(std::initializer_list<std::string_view> types, std::size_t block = 512) {
    with_boot_signature();
    put(446 + 4, "\xee");
    put(block, "EFI PART");
    put(block + 72, "\x02\0\0\0\0\0\0\0"sv);
    put(block + 80, "\x80\0\0\0"sv);
    put(block + 84, "\x80\0\0\0"sv);
    std::size_t at = 2 * block;
    for (const auto type : types) {
      put(at, type);
      at += 128;
    }
    return *this;
  }
};

TEST(firmware, is_detected_from_boot_code_and_partitions) {
  const struct {
    const char* what;
    std::string head;
    pb::Firmware needs;
  } rows[] = {
      {"nothing", disk{}.bytes, pb::FIRMWARE_NONE},
      {"less than a sector", "x", pb::FIRMWARE_NONE},
      {"a file system on the whole disk",
       [] {
         disk d;
         d.put(0x438, "\x53\xef");
         return d.bytes;
       }(),
       pb::FIRMWARE_NONE},
      {"only a partition table", disk{}.with_boot_signature().bytes, pb::FIRMWARE_NONE},
      {"an installed system with an MBR", disk{}.with_code().bytes, pb::FIRMWARE_BIOS},
      {"a cloud image", disk{}.with_code().with_gpt({grub, efi}).bytes, pb::FIRMWARE_BOTH},
      {"only a GPT", disk{}.with_gpt({}).bytes, pb::FIRMWARE_NONE},
      {"installed by UEFI", disk{}.with_gpt({efi}).bytes, pb::FIRMWARE_UEFI},
      {"the same over an old MBR, as Windows leaves it", disk{}.with_code().with_gpt({efi}).bytes,
       pb::FIRMWARE_UEFI},
      {"4096-byte blocks", disk{}.with_gpt({efi}, 4096).bytes, pb::FIRMWARE_UEFI},
      {"GPT and GRUB, without EFI", disk{}.with_code().with_gpt({grub}).bytes, pb::FIRMWARE_BIOS},
      {"a hybrid ISO for USB sticks",
       [] {
         auto d = disk{}.with_code().with_gpt({efi});
         d.put(32769, "CD001");
         return d.bytes;
       }(),
       pb::FIRMWARE_BOTH},
  };
  for (const auto& r : rows) EXPECT_EQ(firmware_of(r.head), r.needs) << r.what;
}

TEST(firmware, a_corrupt_partition_table_is_not_read_out_of_bounds) {
  auto d = disk{}.with_code().with_gpt({efi});
  d.put(512 + 72, "\xff\xff\xff\xff\xff\xff\xff\xff");
  EXPECT_EQ(firmware_of(d.bytes), pb::FIRMWARE_BIOS) << "only the boot code is usable";
  d.put(512 + 72, "\x02\0\0\0\0\0\0\0"sv);
  d.put(512 + 80, "\xff\xff\xff\xff\xff\xff\xff\xff");
  EXPECT_EQ(firmware_of(d.bytes), pb::FIRMWARE_BIOS);
  d.put(0, "\0"sv);
  EXPECT_EQ(firmware_of(d.bytes), pb::FIRMWARE_UEFI)
      << "an unreadable table does not prove that this is a data disk";
}

TEST(firmware, is_detected_from_the_guest_data_of_a_qcow2_image) {
  const temp_dir dir;
  std::string image(4 * 65536, '\0');
  const auto put = [&](std::size_t at, std::string_view what) {
    image.replace(at, what.size(), what);
  };
  put(0, "QFI\xfb\0\0\0\3"sv);
  put(20, "\0\0\0\x10"sv);
  put(40, "\0\0\0\0\0\1\0\0"sv);           // offset of the L1 table
  put(65536, "\x80\0\0\0\0\2\0\0"sv);      // offset of the L2 table
  put(2 * 65536, "\x80\0\0\0\0\3\0\0"sv);  // offset of the disk's first cluster
  put(3 * 65536, disk{}.with_gpt({efi}).bytes);
  ASSERT_TRUE(write_file(dir / "d", image, false));
  EXPECT_EQ(firmware_of(head_of_disk(dir / "d", "qcow2")), pb::FIRMWARE_UEFI);
  put(2 * 65536, "\x40\0\0\0\0\3\0\0"sv);
  ASSERT_TRUE(write_file(dir / "d", image, false));
  EXPECT_EQ(head_of_disk(dir / "d", "qcow2"), "") << "a compressed cluster cannot be read";
  EXPECT_EQ(head_of_disk(dir / "none", "raw"), "");
}

}  // namespace
}  // namespace blixard::vm
