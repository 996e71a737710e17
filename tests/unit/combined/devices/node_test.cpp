// Tests how a node handles devices: parsing their addresses, checking them against a fake /sys,
// inspecting CD images, building QEMU's command line, and the commands sent to a running QEMU.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <string>
#include <utility>
#include <vector>

#include "runtime/base/text/device_address.hpp"
#include "runtime/images/cd.hpp"
#include "runtime/vm/host/devices.hpp"
#include "runtime/vm/qemu/qemu.hpp"

namespace blixard::vm {
namespace {

namespace fs = std::filesystem;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsSupersetOf;

TEST(device_addresses, are_parsed_in_the_formats_of_lsusb_and_lspci) {
  const std::pair<const char*, const char*> rows[] = {
      {"usb:0529:0001", "usb:0529:0001"},
      {"USB:0BDA:8153", "usb:0bda:8153"},
      {"usb:1-2.13", "usb:1-2.13"},
      {"pci:03:00.0+0001:0A:00.1", "pci:0000:03:00.0+0001:0a:00.1"}};
  for (const auto& [typed, is] : rows) EXPECT_EQ(to_string(*parse_device_address(typed)), is);
  for (const char* wrong :
       {"", "usb:", "0529:0001", "usb:529:1", "usb:0000:0000", "usb:1-", "usb:1-2.", "usb:1-2,id=x",
        "pci:03:00", "pci:03:00.8", "pci:03:00.0+03:00.0"})
    EXPECT_FALSE(parse_device_address(wrong)) << wrong;
  EXPECT_TRUE(overlap(*parse_device_address("pci:03:00.0+03:00.1"),
                      *parse_device_address("pci:0000:03:00.1")));
  EXPECT_FALSE(overlap(*parse_device_address("usb:1-2"), *parse_device_address("usb:1-3")));
}

struct fake_host_files : ::testing::Test {
  const fs::path root = fs::temp_directory_path() / ("devices-" + std::to_string(::getpid()));
  void TearDown() override { fs::remove_all(root); }

  void write(const std::string& file, const std::string& text) const {
    fs::create_directories((root / file).parent_path());
    std::ofstream{root / file} << text;
  }
  [[nodiscard]] std::string problem(const std::string& address) const {
    const auto ok = check_host_device("x", address, root);
    return ok ? "" : ok.error().message;
  }
};

TEST_F(fake_host_files, a_pci_device_is_rejected_with_its_first_missing_prerequisite) {
  const std::string card = "sys/bus/pci/devices/0000:03:00.0";
  EXPECT_THAT(problem("pci:03:00.0"), HasSubstr("has no PCI device 0000:03:00.0"));
  write(card + "/vendor", "");
  EXPECT_THAT(problem("pci:03:00.0"), HasSubstr("no IOMMU"));
  fs::create_symlink("../../iommu_groups/14", root / card / "iommu_group");
  fs::create_symlink("../../drivers/nouveau", root / card / "driver");
  EXPECT_THAT(problem("pci:03:00.0"), HasSubstr("has the driver nouveau"));
  fs::remove(root / card / "driver");
  fs::create_symlink("../../drivers/vfio-pci", root / card / "driver");
  EXPECT_THAT(problem("pci:03:00.0"), HasSubstr("/dev/vfio/14"));
  write("dev/vfio/14", "");
  EXPECT_EQ(problem("pci:03:00.0"), "");
  confinement_plan access;
  allow_host_device(access, "pci:03:00.0+03:00.1", root);
  EXPECT_THAT(access.writable, ElementsAre("/dev/vfio/vfio", "/dev/vfio/14"));
  EXPECT_THAT(problem("pci:03:00.0+03:00.1"), HasSubstr("0000:03:00.1"));
}

TEST_F(fake_host_files, a_usb_device_may_be_absent_but_must_be_accessible_if_present) {
  EXPECT_EQ(problem("usb:0529:0001"), "");
  for (const auto& [file, text] : {std::pair{"idVendor", "0529\n"},
                                   {"idProduct", "0001\n"},
                                   {"busnum", "1\n"},
                                   {"devnum", "12\n"}})
    write(std::string{"sys/bus/usb/devices/1-2/"} + file, text);
  EXPECT_THAT(problem("usb:0529:0001"), HasSubstr("/dev/bus/usb/001/012"));
  EXPECT_THAT(problem("usb:1-2"), HasSubstr("/dev/bus/usb/001/012"));
  write("dev/bus/usb/001/012", "");
  EXPECT_EQ(problem("usb:0529:0001"), "");
}

TEST_F(fake_host_files, detects_which_firmware_can_boot_a_cd_image) {
  using namespace std::string_literals;
  constexpr std::size_t sector = 2048;
  std::string cd(20 * sector, '\0');
  const auto found = [&](std::size_t at, const std::string& bytes) {
    write("cd", cd.replace(at, bytes.size(), bytes));
    const auto is = images::cd_in(root / "cd");
    return is ? is->ShortDebugString() : "none";
  };
  EXPECT_EQ(found(0, ""), "none");
  EXPECT_EQ(found(16 * sector, "\1CD001"), "");
  EXPECT_EQ(found(17 * sector, "\0CD001\1EL TORITO SPECIFICATION"s), "");
  EXPECT_EQ(found(17 * sector + 71, "\xff\xff\xff\xff"), "")
      << "the boot catalogue is beyond the end of the image";
  found(17 * sector + 71, "\x13\0\0\0"s);
  EXPECT_EQ(found(19 * sector, "\1" + std::string(29, '\0') + "\x55\xaa\x88"), "bios: true");
  EXPECT_EQ(found(19 * sector + 64, "\x91\xef"), "bios: true");
  EXPECT_EQ(found(19 * sector + 96, "\x88"), "bios: true uefi: true");
  EXPECT_EQ(found(19 * sector + 32, "\0"s), "uefi: true");
  EXPECT_EQ(found(510, "\x55\xaa"), "uefi: true is_disk_too: true");
}

TEST(qemu_devices, get_fixed_addresses_and_do_not_change_other_arguments) {
  qemu_request r;
  r.accelerator = "kvm";
  r.memory_bytes = 1U << 30U;
  r.disks = {{"/disk", {}, {}}};
  r.boots_from_disk = true;
  const auto before = *qemu_argv(r);
  r.devices.watchdog = true;
  r.devices.of_host = {"usb:0529:0001", "pci:0000:03:00.0+0000:03:00.1", "usb:1-2"};
  const auto with = *qemu_argv(r);
  EXPECT_THAT(with, IsSupersetOf(before));
  EXPECT_THAT(
      with,
      IsSupersetOf({"i6300esb,addr=1a.0", "qemu-xhci,id=usb,p2=15,p3=15,addr=19.0",
                    "usb-host,bus=usb.0,port=2,vendorid=0x0529,productid=0x0001",
                    "usb-host,bus=usb.0,port=3,hostbus=1,hostport=2",
                    "pcie-root-port,id=passed0,bus=pcie.0,chassis=101,addr=1c.0,multifunction=on",
                    "vfio-pci,host=0000:03:00.0,bus=passed0,addr=0.0,multifunction=on",
                    "vfio-pci,host=0000:03:00.1,bus=passed0,addr=0.1"}));
  r.devices.drives = {"/a,b", ""};
  r.devices.drives_first = true;
  EXPECT_THAT(*qemu_argv(r), IsSupersetOf<std::string>(
                                 {"if=none,id=cd0-drive,media=cdrom,readonly=on,format=raw,file=" +
                                      fdset_path("/a,b"),
                                  "fd=51,set=" + std::to_string(fdset_of("/a,b")) + ",opaque=/a,,b",
                                  "ide-cd,id=cd1,bus=ide.3,drive=cd1-drive,bootindex=3",
                                  "virtio-blk-pci,drive=scratch,id=disk-scratch,bootindex=4"}));
  r.kernel = "/kernel";
  EXPECT_FALSE(is_microvm(r));
}

TEST(qemu_devices, a_running_qemu_receives_only_the_necessary_changes) {
  const std::string blocks = R"([
      {"qdev": "/machine/peripheral/disk-scratch/virtio-backend",
       "inserted": {"iops": 10, "bps": 0, "group": "shared"}},
      {"qdev": "disk-d1", "inserted": {"iops": 10, "bps": 0, "group": "shared"}},
      {"qdev": "/machine/peripheral/disk-seed/virtio-backend", "inserted": {"iops": 0, "bps": 0}},
      {"qdev": "cd0", "inserted": {"file": ")" +
                             fdset_path("/a") + R"("}}, {"qdev": "cd1"}, {"qdev": 1}, 7])";
  const auto commands_for = [&](const desired_block_state& desired) {
    std::vector<std::string> out;
    for (const auto& step : steps_to_apply(desired, blocks))
      out.push_back(step.command + (" " + step.arguments));
    return out;
  };
  desired_block_state desired{.drives = {"/a", "", "/not-yet"}, .shared = {.iops = 10}, .own = {}};
  EXPECT_THAT(commands_for(desired), ElementsAre());
  desired.own["disk-d1"] = {.iops = 10};
  desired.drives = {"", "/b"};
  EXPECT_THAT(commands_for(desired), ElementsAre(HasSubstr(R"("group":"disk-d1")"),
                                                 HasSubstr("eject"), HasSubstr(fdset_path("/b"))));
  EXPECT_THAT(commands_for({.drives = {std::nullopt}, .shared = {}, .own = {}}),
              ElementsAre(HasSubstr(R"("iops":0)"), HasSubstr(R"("iops":0)")));
}

}  // namespace
}  // namespace blixard::vm
