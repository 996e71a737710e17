// Tests the virtual hardware that a Windows guest gets.
#include "runtime/vm/qemu/windows.hpp"

#include <gmock/gmock.h>

#include <set>
#include <string>
#include <vector>

#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/vm/hooks/windows_hook.hpp"

namespace blixard::vm {
namespace {

using testing::Contains;
using testing::HasSubstr;
using testing::IsSupersetOf;
using testing::Not;
using testing::StartsWith;

pb::Vm windows_vm(pb::Hardware hardware = pb::HARDWARE_AUTO) {
  pb::Vm out;
  out.mutable_spec()->set_os(pb::OS_WINDOWS);
  out.mutable_spec()->set_hardware(hardware);
  out.add_disks()->set_id(std::string(16, 'a'));
  return out;
}

qemu_request request_of(const pb::Vm& of, const char* accelerator = "tcg") {
  qemu_request r;
  r.binary = "qemu";
  r.accelerator = accelerator;
  r.memory_bytes = limits::GiB;
  r.disks = {{"/own", "", ""}};
  r.boots_from_disk = true;
  r.seed = "/seed";
  r.links = {{"02:00:00:00:00:01", 1400}, {"02:00:00:00:00:02", 0}};
  r.windows = windows_machine_of(of);
  r.clock_seconds = 86'400 + 3600;
  return r;
}

std::vector<std::string> argv_of(const qemu_request& r) { return qemu_argv(r).value(); }

TEST(windows, starts_with_devices_that_have_built_in_drivers) {
  EXPECT_THAT(argv_of(request_of(windows_vm())),
              IsSupersetOf({"ide-hd,drive=scratch,id=disk-scratch,bootindex=1,bus=ide.0",
                            "ide-cd,drive=seed,id=disk-seed,bus=ide.1",
                            "e1000e,addr=1d.0,multifunction=on,netdev=net0,mac=02:00:00:00:00:01",
                            "e1000e,addr=1d.1,netdev=net1,mac=02:00:00:00:00:02",
                            "virtio-blk-pci,drive=probe,id=probe,addr=1b.0",
                            "base=1970-01-02T01:00:00,driftfix=slew"}));
}

TEST(windows, gets_a_virtio_disk_once_that_disk_has_the_driver_and_virtio_nics_on_request) {
  auto pc = windows_vm();
  pc.mutable_windows()->set_virtio_disk(pc.disks(0).id());
  const auto argv = argv_of(request_of(pc));
  EXPECT_THAT(argv, Contains("virtio-blk-pci,drive=scratch,id=disk-scratch,bootindex=1,addr=1e.0"));
  EXPECT_THAT(argv, Contains(StartsWith("e1000e")));
  EXPECT_THAT(argv, Not(Contains(HasSubstr("probe"))));
  pc.mutable_spec()->set_hardware(pb::HARDWARE_EMULATED);
  EXPECT_TRUE(windows_machine_of(pc).sata_disk);
  pc.mutable_spec()->clear_hardware();
  pc.mutable_disks(0)->set_id(std::string(16, 'b'));
  EXPECT_TRUE(windows_machine_of(pc).sata_disk) << "a snapshot was restored";
  EXPECT_THAT(argv_of(request_of(windows_vm(pb::HARDWARE_VIRTIO))),
              Contains("virtio-net-pci,addr=1d.0,multifunction=on,netdev=net0,"
                       "mac=02:00:00:00:00:01,host_mtu=1400"));
}

TEST(windows, gets_hyper_v_enlightenments_only_under_kvm) {
  EXPECT_THAT(argv_of(request_of(windows_vm(), "kvm")), Contains(StartsWith("host,hv-relaxed,")));
  EXPECT_THAT(argv_of(request_of(windows_vm())), Not(Contains(HasSubstr("hv-"))));
  EXPECT_THAT(argv_of(request_of({}, "kvm")), Not(Contains(HasSubstr("hv-"))));
}

TEST(windows, gets_a_new_generation_id_whenever_its_disk_may_have_been_rolled_back) {
  auto pc = windows_vm();
  std::set<std::string> ids;
  const auto is_new = [&] { return ids.insert(windows_machine_of(pc).generation_id).second; };
  EXPECT_TRUE(is_new());
  pc.set_placed_index(7);
  EXPECT_FALSE(is_new()) << "the VM changed nodes without losing writes";
  pc.mutable_spec()->set_copy_lag_seconds(5);
  EXPECT_TRUE(is_new());
  pc.mutable_windows()->set_losses(1);
  EXPECT_TRUE(is_new());
  pc.mutable_disks(0)->set_id(std::string(16, 'b'));
  EXPECT_TRUE(is_new());
}

TEST(windows, resumes_from_saved_memory_with_its_original_devices) {
  const auto shape = decode_shape(encode(shape_of(request_of(windows_vm())))).value();
  auto target = request_of(windows_vm(pb::HARDWARE_VIRTIO));
  ASSERT_TRUE(apply_shape(target, shape));
  EXPECT_EQ(target.windows, windows_machine_of(windows_vm()));
}

TEST(windows, keeps_its_clock_offset_across_starts) {
  auto pc = windows_vm();
  EXPECT_EQ(windows_clock_seconds(pc, 1000, 3600), 4600);
  pc.mutable_windows()->mutable_last()->set_clock_offset_seconds(0);
  EXPECT_EQ(windows_clock_seconds(pc, 1000, 3600), 1000);
  const auto* noon = R"({"tm_year":70,"tm_mon":0,"tm_mday":1,"tm_hour":12,"tm_min":0,"tm_sec":0})";
  EXPECT_EQ(clock_offset_in(noon, 43'200 - 19'800 + 40), 19'800);
  EXPECT_EQ(clock_offset_in(noon, 43'200 + 3600 - 40), -3600);
  EXPECT_EQ(clock_offset_in(noon, 43'200 + 86'400), std::nullopt);
  EXPECT_EQ(clock_offset_in("{}", 0), std::nullopt);
}

}  // namespace
}  // namespace blixard::vm
