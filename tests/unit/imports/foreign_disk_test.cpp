// Tests a node that receives disk files from a client that has not validated them. No uploaded file
// may make `qemu-img` read another file on the node.
#include "runtime/images/foreign_disk.hpp"

#include <gmock/gmock.h>

#include <string>
#include <vector>

#include "runtime/imports/source.hpp"
#include "tests/unit/imports/disks.hpp"
#include "tests/unit/imports/vmdk_stream.hpp"

namespace blixard::images {
namespace {

using ::testing::HasSubstr;

struct foreign_disk : imports::with_disks {
  static constexpr std::uint64_t bytes = 1 << 20;
  const std::string zeroes = std::string(bytes, '\0');

  void SetUp() override {
    with_disks::SetUp();
    put("secret", std::string(bytes, 's'));
  }
  /// Converts `layers`, which are all in `format`, to a raw disk. Returns its contents or the error
  /// message.
  std::string convert(const std::vector<std::string>& layers, const std::string& format) {
    pb::ForeignDisk disk;
    auto& extent = *disk.add_extents();
    extent.set_bytes(bytes);
    std::vector<foreign_upload> uploads;
    for (const auto& name : layers) {
      auto& file = *extent.add_layers();
      file.set_place(static_cast<std::uint32_t>(uploads.size()));
      file.set_format(format);
      uploads.push_back({at(name), name});
    }
    const auto made = make_raw(disk, uploads, at("made"), [] { return true; });
    return made ? read_file(at("made")).value() : made.error().message;
  }
  /// Checks that plain `qemu-img` does leak the secret through this file. Otherwise, the test would
  /// prove nothing.
  void expect_leak_with_qemu_img(const std::string& name) {
    shell("qemu-img convert -O raw " + name + " leaked; cmp leaked secret");
  }
};

TEST_F(foreign_disk, a_vmdk_that_names_extents_is_refused) {
  const auto text =
      "# Disk DescriptorFile\nversion=1\nCID=1\nparentCID=ffffffff\n"
      "createType=\"monolithicFlat\"\nRW 2048 FLAT \"" +
      at("secret") + "\" 0\n";
  put("text", text);
  expect_leak_with_qemu_img("text");
  EXPECT_THAT(convert({"text"}, "vmdk"), HasSubstr("is declared as vmdk"));
  shell("qemu-img create -f vmdk hollow 1M");
  patch("hollow", 12, zeroes.substr(0, 8));
  patch("hollow", 512, text + zeroes.substr(0, 512));
  expect_leak_with_qemu_img("hollow");
  EXPECT_THAT(convert({"hollow"}, "vmdk"), HasSubstr("refers to other files"));
}

TEST_F(foreign_disk, the_parent_of_a_vmdk_is_never_opened) {
  shell("qemu-img convert -O vmdk secret parent; qemu-img create -f vmdk -F vmdk -b parent child");
  expect_leak_with_qemu_img("child");
  EXPECT_THAT(convert({"child"}, "vmdk"), HasSubstr("only the changes"));
  // Claim that there is no embedded descriptor; QEMU reads it anyway.
  patch("child", 28, zeroes.substr(0, 16));
  expect_leak_with_qemu_img("child");
  EXPECT_TRUE(convert({"child"}, "vmdk") == zeroes);
}

TEST_F(foreign_disk, a_qcow2_uses_only_the_uploaded_backing_file) {
  shell("qemu-img create -f qcow2 -F raw -b $PWD/secret top; qemu-img create -f qcow2 base 1M");
  expect_leak_with_qemu_img("top");
  EXPECT_THAT(convert({"top"}, "qcow2"), HasSubstr("does not match the uploaded backing files"));
  EXPECT_TRUE(convert({"top", "base"}, "qcow2") == zeroes);
  shell("qemu-img create -f qcow2 -o data_file=$PWD/data,data_file_raw=on far 1M; cp secret data");
  expect_leak_with_qemu_img("far");
  EXPECT_THAT(convert({"far"}, "qcow2"), HasSubstr("in another file"));
  EXPECT_THAT(convert({"top"}, "json"), HasSubstr("has the unsupported format"));
}

TEST_F(foreign_disk, a_stream_with_a_footer_gives_its_data) {
  auto data = zeroes;
  for (std::size_t i = 70'000; i < data.size(); i += i < 200'000 ? 1 : 300'007)
    data[i] = static_cast<char>(i % 251);
  put("stream", imports::vmdk_stream_of(data));
  put("expected", data);
  shell("qemu-img compare -f vmdk -F raw stream expected");
  EXPECT_TRUE(convert({"stream"}, "vmdk") == data);
}

TEST_F(foreign_disk, a_stream_with_an_unusable_footer_is_refused_before_its_upload) {
  const auto good = imports::vmdk_stream_of(std::string(bytes, 'd'));
  const auto problems_of = [this](const std::string& stream) {
    return imports::open_source(put("a.vmdk", stream), {}).value().vm.problems.size();
  };
  EXPECT_EQ(problems_of(good), 0U);
  EXPECT_EQ(problems_of(good.substr(0, good.size() - 512)), 1U);
  // The magic, version, capacity, grain size, table size and directory.
  for (const std::size_t field : {0, 4, 12, 20, 44, 56})
    for (const char byte : {'\0', '\x7f'})
      EXPECT_EQ(problems_of(std::string{good}.replace(good.size() - 1024 + field, 4, 4, byte)), 1U)
          << field;
}

TEST_F(foreign_disk, a_truncated_image_is_not_padded_with_zeroes) {
  for (const std::string format : {"qcow2", "vmdk", "vhdx"}) {
    const auto* blocks = format == "vhdx" ? " -o block_size=1M" : "";
    shell("qemu-img convert -O " + format + blocks + " secret cut; truncate -s -512K cut");
    EXPECT_THAT(convert({"cut"}, format).substr(0, 99), HasSubstr("cut is incomplete")) << format;
  }
}

}  // namespace
}  // namespace blixard::images
