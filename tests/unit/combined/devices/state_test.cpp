// Tests the CD drives, I/O limits and host devices of VMs in the replicated state.
#include <gmock/gmock.h>
#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <string>

#include "runtime/describe/reasons.hpp"
#include "runtime/state/placement/mobility.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

/// Node 1 has no devices. Nodes 2 and 3 each have one named "dongle".
struct vm_devices : ::testing::Test {
  testing::fixture f;

  void SetUp() override {
    for (const std::uint64_t id : {1U, 2U, 3U}) {
      auto node = testing::fixture::node_of(id);
      node.set_level(limits::level);
      node.mutable_qemu()->set_uefi(true);
      if (id != 1) node.add_devices()->set_name("dongle");
      ASSERT_EQ(f.register_node(node).message(), "");
    }
    ASSERT_EQ(error_of("cluster_level { level: " + std::to_string(limits::level) + " }"), "");
    add("old", 'o', "cd { bios: true }");
    add("both", 'b', "cd { bios: true uefi: true }");
    add("data", 'd', "cd {}");
    add("disk", 'k', "firmware: FIRMWARE_BIOS");
  }

  pb::Answer run_text(const std::string& text) {
    pb::Command c;
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &c)) << text;
    return f.run(c);
  }
  std::string error_of(const std::string& text) { return run_text(text).message(); }
  void add(const std::string& name, char content, const std::string& more) {
    ASSERT_EQ(
        error_of("image_add { node: 1 image { name: '" + name + "' " + more + " files { hash: '" +
                 std::string(32, content) + "' disk_bytes: 1048576 format: 'raw' } } }"),
        "");
  }
  pb::Answer create(const std::string& name, const std::string& spec) {
    return run_text("vm_create { spec { name: '" + name + "' " + spec + " } }");
  }
  pb::Answer set(const std::string& rest) { return run_text("vm_set { name: 'pc' " + rest + " }"); }
  void stop() {
    f.act("pc", pb::VM_STOP);
    f.observe("pc", pb::PHASE_STOPPED);
  }
};

TEST_F(vm_devices, a_vm_without_an_os_boots_from_cd_with_matching_firmware) {
  const auto both = create("a", "cdroms: ['data', 'both']").vm();
  EXPECT_TRUE(both.spec().boots_from_cd());
  EXPECT_EQ(both.spec().firmware(), pb::FIRMWARE_UEFI);
  EXPECT_EQ(both.media(1).hash(), std::string(32, 'b'));
  EXPECT_EQ(create("b", "cdroms: 'old'").vm().spec().firmware(), pb::FIRMWARE_UNKNOWN);
  EXPECT_FALSE(create("c", "cdroms: 'data' boots_from_cd: true").vm().spec().boots_from_cd());
  const auto installed = create("d", "cdroms: 'both' image: 'disk'").vm().spec();
  EXPECT_FALSE(installed.boots_from_cd());
  EXPECT_EQ(installed.firmware(), pb::FIRMWARE_UNKNOWN);
}

TEST_F(vm_devices, a_system_installed_later_from_cd_boots_instead_of_the_default_guest) {
  create("pc", "cdroms: '' disk_bytes: 1048576");
  EXPECT_FALSE(set("spec { cdroms: 'old' } fields: 43").vm().spec().boots_from_cd());
  set("spec { cdrom_first: true } fields: 49");
  EXPECT_TRUE(set("fields: [43, 49]").vm().spec().boots_from_cd());
}

TEST_F(vm_devices, invalid_specs_are_rejected_with_a_reason) {
  const std::pair<const char*, const char*> rows[] = {
      {"cdroms: 'nope'", "there is no image 'nope'"},
      {"cdroms: 'disk'", "is a disk, not a CD"},
      {"image: 'old'", "is a CD, not a disk"},
      {"cdroms: 'old' firmware: FIRMWARE_UEFI", "boots only with a BIOS"},
      {"cdroms: ['', '', '', '', '']", "at most 4 CD drives"},
      {"watchdog: true process { argv: 'true' }", "a process has no drives"},
      {"devices: ['dongle', 'dongle']", "is given twice"},
      {"devices: 'dongle' on_host_stop: HOST_STOP_SUSPEND", "cannot be suspended"},
      {"io { bandwidth: 100 }", "--bandwidth is 100B"}};
  for (const auto& [spec, why] : rows) EXPECT_THAT(create("pc", spec).message(), HasSubstr(why));
}

TEST_F(vm_devices, a_cd_is_changed_immediately_but_a_drive_is_added_at_the_next_start) {
  create("pc", "cdroms: 'old'");
  f.observe("pc", pb::PHASE_RUNNING);
  auto vm = set("spec { cdroms: ['data', 'both'] } fields: 43").vm();
  EXPECT_THAT(vm.spec().cdroms(), ElementsAre("data"));
  EXPECT_THAT(vm.next().devices().cdroms(), ElementsAre("data", "both"));
  EXPECT_EQ(error_of("image_delete: 'old'"), "");
  EXPECT_THAT(error_of("image_delete: 'both'"), HasSubstr("is in a drive of VM 'pc'"));
  vm = set("fields: 43").vm();
  EXPECT_THAT(vm.spec().cdroms(), ElementsAre(""));
  EXPECT_EQ(error_of("image_delete: 'both'"), "");
  stop();
  EXPECT_TRUE(f.vm("pc").spec().cdroms().empty());
}

TEST_F(vm_devices, an_undeleted_vm_omits_a_cd_that_was_deleted_in_the_meantime) {
  create("pc", "cdroms: ['old', 'data']");
  f.act("pc", pb::VM_DELETE);
  auto gone = f.vm_report_for("pc", pb::PHASE_STOPPED);
  gone.set_gone(true);
  f.report(f.vm("pc").node(), gone);
  ASSERT_EQ(error_of("image_delete: 'old'"), "");
  ASSERT_EQ(error_of("vm_undelete { which { name: 'pc' } }"), "");
  EXPECT_THAT(f.vm("pc").spec().cdroms(), ElementsAre("", "data"));
  EXPECT_EQ(f.vm("pc").media_size(), 1);
}

TEST_F(vm_devices, a_host_device_belongs_to_one_vm_even_while_that_vm_is_stopped) {
  const auto first = create("pc", "devices: 'dongle'").vm().node();
  EXPECT_EQ(first + create("second", "devices: 'dongle'").vm().node(), 2U + 3U);
  f.observe("pc", pb::PHASE_RUNNING);
  EXPECT_EQ(describe::sentence_for(
                cold_migration_reason(f.vm("pc"), f.node(first), f.node(1), limits::level)),
            "it uses host device 'dongle'");
  EXPECT_THAT(set("fields: 45").message(), HasSubstr("is running, so its TPM, --os, host devices"));
  stop();
  const auto none = create("third", "devices: 'dongle'").decision();
  ASSERT_EQ(none.rejected_size(), 3);
  EXPECT_THAT(none.rejected(0).reasons(), ElementsAre("has no device 'dongle'"));
  EXPECT_THAT(none.rejected(1).reasons(), ElementsAre("another VM uses its device 'dongle'"));
  EXPECT_EQ(set("fields: 45").message(), "");
  EXPECT_EQ(create("third", "devices: 'dongle'").vm().node(), first);
  EXPECT_THAT(set("spec { devices: 'dongle' } fields: 45").message(), HasSubstr("no node has"));
}

TEST_F(vm_devices, a_stopped_vm_that_gets_a_device_leaves_a_node_that_lacks_it) {
  ASSERT_EQ(f.create("pc", 1).vm().node(), 1U);
  stop();
  EXPECT_EQ(set("spec { devices: 'dongle' } fields: 45").message(), "");
  EXPECT_EQ(f.vm("pc").node(), 0U);
}

TEST_F(vm_devices, io_limits_change_individually_and_a_disk_keeps_its_limits_when_attached) {
  create("pc", "io { iops: 10 bandwidth: 1048576 }");
  EXPECT_EQ(set("spec { io { iops: 0 } }").vm().spec().io().ShortDebugString(),
            "bandwidth: 1048576");
  stop();
  run_text("disk_create { name: 'logs' bytes: 1048576 }");
  EXPECT_EQ(error_of("disk_set { name: 'logs' io { iops: 5 } }"), "");
  EXPECT_EQ(run_text("disk_attach { name: 'logs' vm: 'pc' }").vm().disks(0).io().iops(), 5U);
  run_text("disk_set { name: 'logs' io { bandwidth: 65536 } }");
  EXPECT_EQ(describe::sentence_for(f.vm("pc").events().rbegin()->why()),
            "disk 'logs' is limited to 5 operations and 64K per second");
}

TEST_F(vm_devices, a_watchdog_reset_is_recorded_once_however_often_it_is_reported) {
  create("pc", "watchdog: true");
  auto one = f.vm_report_for("pc", pb::PHASE_RUNNING);
  for (const std::uint64_t when : {0U, 7U, 7U, 9U, 0U}) {
    one.set_watchdog_ms(when);
    f.report(f.vm("pc").node(), one);
  }
  std::uint32_t resets = 0;
  const auto vm = f.vm("pc");
  for (const auto& event : vm.events())
    if (event.why().code() == pb::Why::WATCHDOG_FIRED) resets += std::max(event.times(), 1U);
  EXPECT_EQ(resets, 2U);
  EXPECT_EQ(vm.outage().why().code(), pb::Why::WATCHDOG_FIRED);
}

}  // namespace
}  // namespace blixard::state
