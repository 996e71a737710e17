// Tests which files an import opens. It may use only files that the user has provided, and it
// rejects incomplete disks.
#include <fcntl.h>
#include <gmock/gmock.h>

#include <string>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/imports/efi_loader.hpp"
#include "runtime/imports/source.hpp"
#include "tests/unit/imports/disks.hpp"
#include "tests/unit/imports/samples.hpp"

namespace blixard::imports {
namespace {

using namespace std::string_view_literals;
using ::testing::EndsWith;
using ::testing::HasSubstr;

struct import_files : with_disks {
  const std::string sector = std::string(512, '\0');

  /// Returns the first problem with the source, or an empty string if there is none.
  [[nodiscard]] std::string problem_of(const std::string& name,
                                       const std::vector<std::string>& directories = {}) const {
    const auto got = open_source(at(name), directories);
    if (!got) return got.error().message;
    return got->vm.problems.empty() ? "" : got->vm.problems.front().message;
  }
  static std::string vmdk_descriptor_for(const std::string& file) {
    return "createType=\"vmfs\"\nparentCID=ffffffff\nRW 1 VMFS \"" + file + "\"\n";
  }
};

TEST_F(import_files, files_outside_the_directory_are_never_used) {
  const auto secret = put("secret", sector);
  put("vm/below/secret", sector);
  put("vm/.hidden", sector);
  shell("ln -s ../secret vm/link");
  for (const std::string name : {secret.c_str(), "../secret", "below/secret", ".hidden", "link"}) {
    put("vm/a.vmdk", vmdk_descriptor_for(name));
    put("vm/a.conf", "scsi0: local:" + name);
    put("vm/a.xml",
        "<domain><devices><disk><source file='" + name + "'/></disk></devices></domain>");
    shell("qemu-img create -f qcow2 -u -F raw -b " + name + " vm/a.qcow2 512");
    for (const auto* file : {"vm/a.vmdk", "vm/a.conf", "vm/a.xml", "vm/a.qcow2"})
      EXPECT_THAT(problem_of(file), HasSubstr("was not found next to")) << file << " with " << name;
  }
  EXPECT_EQ(problem_of("vm/a.xml", {at("vm")}), "") << "the user passed this directory explicitly";
  put("vm/a.conf", "scsi0: local:../secret");
  EXPECT_THAT(problem_of("vm/a.conf", {at("vm/below/..")}), HasSubstr("or in --files"));
  EXPECT_THAT(problem_of("vm/a.conf", {"/"}), HasSubstr("could then name any file"));
}

TEST_F(import_files, files_of_the_same_name_are_told_apart_by_their_directories) {
  const auto files_of = [&](const std::string& name, const std::vector<std::string>& directories) {
    const auto got = open_source(at(name), directories).value();
    std::vector<std::string> out;
    for (const auto& disk : got.disks)
      for (const auto& extent : disk.extents) out.push_back(extent.layers.at(0).file.path);
    return out;
  };
  using paths = std::vector<std::string>;
  put("one/disk", sector);
  put("two/disk", sector);
  put("1.conf", "bios: ovmf\nefidisk0: a:disk,efitype=4m\nscsi0: b:disk");
  const auto refused = open_source(at("1.conf"), {at("one"), at("two")}).value().vm.problems.at(0);
  EXPECT_EQ(refused.message, "'b/disk' could be " + at("one/disk") + " or " + at("two/disk"));
  EXPECT_THAT(refused.hint, HasSubstr("ln -s DIRECTORY 'b' for the directory with the right disk"));
  EXPECT_THAT(problem_of("1.conf", {at("one")}), HasSubstr("used for two disks"));
  shell("ln -s one a; ln -s two b");
  const paths with_links{at("one"), at("two"), at("a"), at("b")};
  EXPECT_EQ(problem_of("1.conf", with_links), "");
  EXPECT_EQ(files_of("1.conf", with_links), paths{at("b/disk")});

  put("a.xml", "<domain><devices><disk><source file='/pool/two/disk'/></disk></devices></domain>");
  EXPECT_EQ(files_of("a.xml", {at("one"), at("two")}), paths{at("two/disk")});

  // ESXi gives the disks on two datastores the same names.
  for (const std::string store : {"ds1/srv/", "ds2/srv/"}) {
    put(store + "srv.vmdk", vmdk_descriptor_for("srv-flat.vmdk"));
    put(store + "srv-flat.vmdk", sector);
  }
  put("ds1/srv/srv.vmx",
      "config.version = 8\nscsi0:0.present = true\nscsi0:0.fileName = srv.vmdk\n"
      "scsi0:1.present = true\nscsi0:1.fileName = /vmfs/volumes/5f2e/srv/srv.vmdk");
  EXPECT_EQ(files_of("ds1/srv/srv.vmx", {at("ds2/srv")}),
            (paths{at("ds1/srv/srv-flat.vmdk"), at("ds2/srv/srv-flat.vmdk")}));
}

TEST_F(import_files, an_ova_provides_only_its_regular_members) {
  put("box.ovf", samples::virtualbox);
  put("other", sector);
  shell("ln -s other box.vmdk; tar cf link.ova box.ovf box.vmdk other; rm box.vmdk");
  put("box.vmdk", sector);
  EXPECT_THAT(problem_of("link.ova"), HasSubstr("not in the archive"))
      << "a file next to the archive must not be used";
  for (const std::string format : {"ustar", "gnu", "pax"}) {
    const auto before = format == "ustar" ? "../" : std::string(120, 'x') + "/";
    shell("tar cf a.ova -P --format " + format + " --xform 's|^|" + before + "|' box.ovf box.vmdk");
    const auto got = open_source(at("a.ova"), {}).value();
    const auto& disk = got.disks.at(0);
    EXPECT_EQ(disk.extents.at(0).layers.at(0).file.path, at("a.ova")) << format;
    EXPECT_EQ(disk.bytes(), 1024U) << "the size comes from the descriptor";
  }
  shell("head -c 1700 a.ova >cut.ova; tar cf none.ova other");
  EXPECT_THAT(problem_of("cut.ova"), HasSubstr("incomplete"));
  EXPECT_THAT(problem_of("none.ova"), HasSubstr("without an .ovf"));
}

TEST_F(import_files, text_that_is_not_utf8_is_refused_unless_it_declares_its_encoding) {
  put("Büro.vmdk", sector);
  put("a.vmdk", vmdk_descriptor_for("B\xfcro.vmdk"));
  EXPECT_THAT(problem_of("a.vmdk"), EndsWith("a.vmdk is not UTF-8"));
  put("a.vmdk", "encoding=\"windows-1252\"\n" + vmdk_descriptor_for("B\xfcro.vmdk") + '\0' + "\n");
  EXPECT_EQ(problem_of("a.vmdk"), "");

  put("vm/box.vmdk", sector);
  put("vm/box.conf", "scsi0: local:box.vmdk\nname: B\xfcro");
  EXPECT_THAT(problem_of("vm"), EndsWith("box.conf is not UTF-8"))
      << "the descriptor must not be skipped";

  put("box.ovf", samples::virtualbox);
  put("box.vmdk", sector);
  put("box.mf", "SHA256(B\xfcro.vmdk)= 00\n");
  EXPECT_THAT(problem_of("box.ovf"), EndsWith("box.mf is not UTF-8"));
  shell("tar cf a.ova --xform 's|box.vmdk|B\xfcro.vmdk|' box.ovf box.vmdk");
  EXPECT_THAT(problem_of("a.ova"),
              EndsWith("a.ova contains 'B\ufffdro.vmdk', whose name is not UTF-8"));
}

TEST_F(import_files, a_raw_disk_stays_raw_whatever_the_guest_wrote_to_it) {
  shell("qemu-img create -f qcow2 -u -F raw -b other vm-1-disk-0 1M; truncate -s 1M vm-1-disk-0");
  put("1.conf", "scsi0: local-lvm:vm-1-disk-0");
  const auto got = open_source(at("1.conf"), {}).value();
  EXPECT_EQ(got.disks.at(0).extents.at(0).layers.at(0).format, "raw");
  shell(
      "qemu-img create -f vpc -o subformat=fixed,force_size a.vhd 1M;"
      "dd if=vm-1-disk-0 of=a.vhd conv=notrunc");
  EXPECT_EQ(open_source(at("a.vhd"), {}).value().disks.at(0).extents.at(0).layers.at(0).format,
            "raw");
}

TEST_F(import_files, incomplete_or_unusable_disks_are_rejected) {
  shell(R"(
    for f in vmdk vdi vpc qcow2; do qemu-img create -f $f a.$f 1M; done
    qemu-img create -f vmdk -F vmdk -b a.vmdk a-000001.vmdk
    qemu-img create -f qcow2 -o data_file=data data.qcow2 1M
    qemu-img create -f qcow2 -u -F qcow2 -b round.qcow2 r 1M; mv r round.qcow2
    qemu-img create -f vdi -o static=on cut.vdi 1M; truncate -s -512 cut.vdi
    head -c 2048 a.vpc >cut.vhd; head -c 2048 a.qcow2 >cut.qcow2
    gzip <a.vdi >packed.vdi; touch a_1F2E.avhdx
    qemu-img create -f vmdk -o subformat=twoGbMaxExtentSparse old.vmdk 1M; touch old-000002.vmdk
    qemu-img create -f qcow2 -u -F raw -b cut.vdi guest.img 1M)");
  patch("a.vmdk", 12, sector.substr(0, 8));
  patch("a.vpc", 63, "\x04");
  patch("a.qcow2", 35, "\x02");
  put("page.vmdk", "<html>Not Found</html>");
  put("short.vmdk", vmdk_descriptor_for("page.vmdk"));
  const std::vector<std::pair<std::string, std::string>> cases{
      {"old.vmdk", "snapshot old-000002.vmdk"},
      {"old-s001.vmdk", "only a part"},
      {"guest.img", "starts with a qcow2 header"},
      {"a-000001.vmdk", "only the changes"},
      {"a.vpc", "only the changes"},
      {"a.vdi", "snapshot a_1F2E.avhdx"},
      {"a.vmdk", "refers to other files"},
      {"data.qcow2", "in another file"},
      {"round.qcow2", "on itself"},
      {"a.qcow2", "encrypted"},
      {"cut.vdi", "incomplete"},
      {"cut.vhd", "incomplete"},
      {"cut.qcow2", "incomplete"},
      {"short.vmdk", "incomplete"},
      {"packed.vdi", "gzip"},
      {"page.vmdk", "neither a disk"},
      {"nothing", "No such file"}};
  for (const auto& [file, why] : cases) EXPECT_THAT(problem_of(file), HasSubstr(why)) << file;
}

TEST_F(import_files, files_of_a_running_vm_are_reported_as_in_use) {
  const unique_fd held{::open(put("a.raw", sector).c_str(), O_RDONLY | O_CLOEXEC)};
  EXPECT_EQ(problem_of("a.raw"), "");
  struct flock as_qemu {};
  as_qemu.l_type = F_RDLCK;
  as_qemu.l_start = 100;
  as_qemu.l_len = 2;
  ASSERT_EQ(::fcntl(held.get(), F_OFD_SETLK, &as_qemu), 0);
  EXPECT_THAT(problem_of("a.raw"), HasSubstr("in use"));
  put("b.raw", sector);
  put("b.raw.lck/M1.lck", "x");
  EXPECT_THAT(problem_of("b.raw"), HasSubstr("in use"));
}

TEST_F(import_files, a_directory_has_one_vm_or_one_is_selected) {
  put("web/Virtual Hard Disks/b.raw", sector);
  put("web/Virtual Hard Disks/a.vhdx", sector);
  const auto exported = open_source(at("web/"), {}).value();
  EXPECT_EQ(exported.vm.name, "web");
  ASSERT_EQ(exported.disks.size(), 2U);
  EXPECT_THAT(exported.disks[0].name, EndsWith("a.vhdx"));
  put("two/notes.xml", "<notes/>");
  put("two/box.ovf", samples::virtualbox);
  EXPECT_EQ(open_source(at("two"), {}).value().vm.name, "box");
  put("two/db.xml", samples::libvirt);
  EXPECT_THAT(problem_of("two"), HasSubstr("several VMs: box.ovf, db.xml"));
  put("two/104.conf", samples::proxmox);
  EXPECT_THAT(problem_of("two"), EndsWith("104.conf (mail), box.ovf, db.xml"));
  EXPECT_EQ(open_source(at("two"), {}, "mail").value().vm.kind, "proxmox");
}

TEST_F(import_files, a_vm_of_an_archive_gets_its_own_disk_and_the_other_files_are_reported) {
  put("a/box.ovf", samples::virtualbox);
  put("a/box.vmdk", sector);
  put("b/box.vmdk", sector + sector);
  shell(R"(sed 's/"box"/"web"/' a/box.ovf >b/web.ovf; tar cf all.tar a/* b/*)");
  EXPECT_THAT(problem_of("all.tar"), EndsWith("several VMs: box.ovf, web.ovf"));
  const auto web = open_source(at("all.tar"), {}, "web").value();
  EXPECT_EQ(web.disks.at(0).extents.at(0).layers.at(0).file.bytes, 1024U);
  std::vector<std::string> unused;
  for (const auto& row : web.vm.remarks)
    if (row.what == "file") unused.push_back(row.was);
  EXPECT_THAT(unused, testing::ElementsAre("box.ovf", "box.vmdk"));
}

TEST_F(import_files, the_boot_loader_is_found_on_each_fat_variant) {
  if (run_program({"mmd", "--version"}, {}).is_missing) GTEST_SKIP() << "no mtools";
  std::string table(1 << 20, '\0');  // a GPT; partition 2 is the EFI system partition
  table.replace(512, 8, "EFI PART");
  table.replace(512 + 72, 13, "\x02\0\0\0\0\0\0\0\x04\0\0\0\x80"sv);
  table.replace(1024 + 128, 32,
                "\x28\x73\x2a\xc1\x1f\xf8\xd2\x11\xba\x4b\x00\xa0\xc9\x3e\xc9\x3b"
                "its own GUID...."sv);
  table.replace(1024 + 128 + 32, 11, "\0\x08\0\0\0\0\0\0\xff\xff\x01"sv);
  for (const std::string size : {"-T 2048", "-T 32768", "-T 81920 -F"}) {
    const auto path = put("disk", table);
    const auto found = [&] { return find_loader(open_range(whole_file(path).value())); };
    const auto on = [&](const std::string& commands) { shell("i='-i disk@@1M'; " + commands); };
    on("touch f; truncate -s 41M disk; mformat $i -c 1 -h 64 -s 32 " + size + " ::");
    EXPECT_FALSE(found());
    on("mmd $i ::EFI ::EFI/BOOT; mcopy $i f ::EFI/BOOT/BOOTX64.EFI; mcopy $i f "
       "::EFI/BOOT/grubx64.efi");
    EXPECT_EQ(found().value().title, "") << size;
    on("mmd $i $(seq -f ::EFI/other%g 20) ::EFI/opensuse-leap; mcopy $i f ::EFI/other1/grubx64.efi;"
       "mcopy $i f ::EFI/opensuse-leap/shimx64.efi");
    const auto loader = found().value();
    EXPECT_THAT(loader.path, ::testing::StrCaseEq("\\EFI\\opensuse-leap\\shimx64.efi")) << size;
    EXPECT_EQ(loader.number, 2U);
    EXPECT_EQ(loader.first_block + loader.blocks, 0x20000U);
    EXPECT_EQ(loader.id, "its own GUID....");
  }
}

}  // namespace
}  // namespace blixard::imports
