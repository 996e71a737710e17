// Tests which disk image formats are accepted, and the errors and hints for the other formats.
#include "runtime/vm/qemu/image.hpp"

#include <cstdlib>
#include <filesystem>

#include "runtime/base/os/system.hpp"
#include "runtime/vm/host/qemu_access.hpp"
#include "tests/unit/vm/support.hpp"

namespace blixard::vm {
namespace {

using namespace test;

class images : public ::testing::Test {
 protected:
  std::string file(const std::string& name, const std::string& text) {
    EXPECT_TRUE(write_file(dir_ / name, text, false));
    return dir_ / name;
  }
  /// Runs qemu-img, so that the test images have real headers. Returns true on success.
  bool qemu_img(const std::string& arguments) {
    const auto command = "cd '" + dir_.path() + "' && qemu-img " + arguments + " >/dev/null 2>&1";
    return std::system(command.c_str()) == 0;
  }
  temp_dir dir_;
};

TEST_F(images, an_unsupported_file_is_rejected_with_a_command_that_converts_it) {
  struct row {
    std::string text;
    const char* what;
    const char* remedy;
  };
  std::string iso(34'000, '\0');
  iso.replace(32'769, 5, "CD001");
  std::string ova(1024, '\0');
  ova.replace(257, 5, "ustar");
  std::string vdi(512, '\0');
  vdi.replace(0x40, 4, "\x7f\x10\xda\xbe");
  std::string vhd(4608, '\0');
  vhd.replace(4096, 8, "conectix");
  const std::vector<row> rows{
      {"", "empty", "truncate -s 10G"},
      {"KDMV rest", "vmdk", "qemu-img convert -O qcow2"},
      {"# Disk DescriptorFile\n", "vmdk", "qemu-img convert"},
      {vdi, "vdi", "qemu-img convert"},
      {"vhdxfile", "vhdx", "qemu-img convert"},
      {vhd, "vhd", "qemu-img convert"},
      {std::string("QED\0", 4), "QED", "qemu-img convert"},
      {std::string("QFI\xfb\0\0\0\1", 8), "qcow", "qemu-img convert"},
      {std::string("QFI\xfb\0\0\0\4", 8), "unknown features", "qemu-img convert"},
      {"\x1f\x8b\x08", "gzip", "gzip -d"},
      {std::string("\xfd"
                   "7zXZ\0",
                   6),
       "xz", "xz -d"},
      {"\x28\xb5\x2f\xfd", "zstd", "zstd -d"},
      {"BZh9", "bzip2", "bzip2 -d"},
      {"PK\x03\x04", "zip", "unzip"},
      {ova, "tar", "tar -xf"},
      {iso, "CD", "--cdrom"},
  };
  for (const auto& r : rows) {
    SCOPED_TRACE(r.what);
    const auto format = find_image_format(file("x.img", r.text));
    ASSERT_FALSE(format) << *format;
    EXPECT_NE(format.error().message.find(r.what), std::string::npos) << format.error().message;
    EXPECT_NE(format.error().hint.find(r.remedy), std::string::npos) << format.error().hint;
  }
  iso.replace(510, 2, "\x55\xaa");
  EXPECT_EQ(find_image_format(file("x.img", iso)).value_or("refused"), "raw")
      << "a hybrid ISO is a bootable disk";
  EXPECT_EQ(find_image_format(file("x.img", std::string(512, '\0'))).value_or("refused"), "raw");
  EXPECT_EQ(find_image_format(dir_ / "none").error().code, errc::not_found);
}

TEST_F(images, the_command_in_a_hint_works_exactly_as_printed) {
  const std::string disk(1 << 20, 'd');
  const auto run = [&](const std::string& command) {
    const auto quiet = "cd '" + dir_.path() + "' && (" + command + ") >/dev/null 2>&1";
    return std::system(quiet.c_str()) == 0;
  };
  int tried = 0;
  for (const std::string name : {"my disk's.img", "disk.img", "disk.qcow2"})
    for (const std::string pack :
         {"gzip -n .gz", "xz -k .xz", "zstd -q .zst", "bzip2 -k .bz2", "lz4 -q .lz4",
          "lzop -q .lzo", "lzip -q .lz", "xz --format=lzma .lzma", "qemu-img convert -O vmdk"}) {
      const auto suffix = pack.substr(pack.rfind(' ') + 1);
      const bool is_packed = suffix[0] == '.';
      for (const bool keeps_suffix : {true, false}) {
        file("disk", disk);
        const auto odd = dir_ / (name + (is_packed && keeps_suffix ? suffix : ""));
        const auto made = is_packed ? pack.substr(0, pack.rfind(' ')) + " -c disk >packed"
                                    : pack + " -f raw disk packed";
        if (!run(made)) continue;  // the tool is not installed
        std::filesystem::rename(dir_ / "packed", odd);
        const auto refused = find_image_format(odd);
        ASSERT_FALSE(refused) << odd;
        const auto hint = refused.error().hint;
        const auto command = hint.substr(0, hint.rfind(is_packed ? " unpacks" : " converts"));
        EXPECT_TRUE(run(command)) << command;
        int images = 0;
        for (const auto& entry : std::filesystem::directory_iterator{dir_.path()})
          images += entry.path() != dir_ / "disk" && find_image_format(entry.path()) ? 1 : 0;
        EXPECT_EQ(images, 1) << command;
        EXPECT_FALSE(find_image_format(odd)) << "the original file is unchanged";
        for (const auto& entry : std::filesystem::directory_iterator{dir_.path()})
          std::filesystem::remove(entry.path());
        ++tried;
      }
    }
  EXPECT_GT(tried, 0);
}

TEST_F(images, a_file_referenced_by_the_header_is_allowed_only_if_the_user_lists_it) {
  if (!qemu_img("create -f raw base.raw 1M")) GTEST_SKIP() << "qemu-img is not installed";
  ASSERT_TRUE(qemu_img("create -f qcow2 alone 1M"));
  ASSERT_TRUE(qemu_img("create -f qcow2 -b base.raw -F raw middle"));
  ASSERT_TRUE(qemu_img("create -f qcow2 -b middle -F qcow2 top"));
  ASSERT_TRUE(qemu_img("create -f qcow2 -o data_file=outside,data_file_raw=on apart 1M"));
  EXPECT_EQ(find_image_format(dir_ / "top").value_or("refused"), "qcow2");
  EXPECT_TRUE(check_named_files(dir_ / "alone", {}));
  const auto refused = check_named_files(dir_ / "top", {dir_ / "middle"});
  ASSERT_FALSE(refused) << "the backing file's own backing file is checked too";
  EXPECT_NE(refused.error().message.find("base.raw"), std::string::npos) << refused.error().message;
  EXPECT_NE(refused.error().hint.find("qemu-img convert"), std::string::npos);
  EXPECT_TRUE(check_named_files(dir_ / "top", {dir_ / "base.raw", dir_ / "middle"}));
  EXPECT_FALSE(check_named_files(dir_ / "apart", {}));
  EXPECT_TRUE(check_named_files(dir_ / "apart", {dir_ / "outside"}));
  ASSERT_TRUE(qemu_img("rebase -u -b top -F qcow2 alone"));
  ASSERT_TRUE(qemu_img("rebase -u -b alone -F qcow2 top"));
  EXPECT_FALSE(check_named_files(dir_ / "top", {dir_ / "top", dir_ / "alone"}))
      << "a cycle is rejected";
}

TEST_F(images, a_confined_qemu_gets_the_files_in_the_header_but_not_the_nodes_own) {
  using paths = std::vector<std::string>;
  if (!qemu_img("create -f raw base.raw 1M")) GTEST_SKIP() << "qemu-img is not installed";
  ASSERT_TRUE(qemu_img("create -f qcow2 -b base.raw -F raw middle"));
  ASSERT_TRUE(qemu_img("create -f qcow2 -b middle -F qcow2 -o data_file=outside top"));
  qemu_request r;
  r.disk_image = dir_ / "top";
  r.disk_format = "qcow2";
  const auto access = [&](bool is_checked) { return access_of(r, {dir_.path()}, is_checked); };
  EXPECT_EQ(access(false).readable, (paths{dir_ / "middle", dir_ / "base.raw"}));
  EXPECT_EQ(access(false).writable, (paths{dir_ / "top", dir_ / "outside"}));
  ASSERT_TRUE(qemu_img("rebase -u -b tls/key -F raw middle"));
  EXPECT_EQ(access(false).readable, paths{dir_ / "middle"});
  EXPECT_EQ(access(true).readable, (paths{dir_ / "middle", dir_ / "tls/key"}));
  ASSERT_TRUE(qemu_img("rebase -u -b / -F raw middle"));
  EXPECT_EQ(access(true).readable, paths{dir_ / "middle"});
}

}  // namespace
}  // namespace blixard::vm
