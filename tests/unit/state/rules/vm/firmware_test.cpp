// Tests VM firmware: which firmware a VM gets, on which nodes the VM can run, and the hidden disk
// that stores its UEFI variables.
#include "runtime/state/rules/vm/firmware.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/vm_replicas.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "messages/domain/firmware.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using ::testing::HasSubstr;

/// Nodes 1 and 2 have OVMF; node 3 does not.
struct firmware : ::testing::Test {
  testing::fixture f;

  void SetUp() override {
    if (testing::tested_level() < firmware_level)
      GTEST_SKIP() << "at this feature level all VMs have a BIOS";
    for (const std::uint64_t id : {1U, 2U, 3U}) {
      auto n = testing::fixture::node_of(id);
      n.set_level(limits::level);
      n.mutable_qemu()->set_uefi(id != 3);
      n.mutable_qemu()->set_secure_boot(id != 3);
      ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
    }
    ASSERT_EQ(code_of(run_text("cluster_level { level: 2 }")), errc::ok);
    add("bios", "firmware: FIRMWARE_BIOS" + file('1'));
    add("uefi", "firmware: FIRMWARE_UEFI" + file('2'));
    add("both", "firmware: FIRMWARE_BOTH" + file('3'));
    add("none", "firmware: FIRMWARE_NONE" + file('4'));
  }
  pb::Answer run_text(const std::string& text) {
    return f.run(testing::from_text<pb::Command>(text));
  }
  static std::string file(char hash, const std::string& disk = {}) {
    return " files { format: 'raw' disk_bytes: 1048576 disk: '" + disk + "' hash: '" +
           std::string(32, hash) + "' }";
  }
  void add(const std::string& name, const std::string& rest) {
    ASSERT_EQ(
        code_of(run_text("image_add { node: 1 image { name: '" + name + "' " + rest + " } }")),
        errc::ok);
  }
  pb::Answer create(const std::string& name, const std::string& rest) {
    return f.create(testing::from_text<pb::VmSpec>("name: '" + name + "' " + rest));
  }
  pb::Answer set(const std::string& rest) {
    return run_text("vm_set { name: 'web' " + rest + " }");
  }
  pb::Answer set_firmware(const std::string& kind) {
    return set("fields: 33 spec { firmware: FIRMWARE_" + kind + " }");
  }
  void run_and_stop() {
    f.observe("web", pb::PHASE_RUNNING);
    f.act("web", pb::VM_STOP);
    f.observe("web", pb::PHASE_STOPPED);
  }
};

TEST_F(firmware, defaults_to_what_the_image_needs_and_unbootable_combinations_are_rejected) {
  const struct {
    const char* spec;
    const char* expected;
  } rows[] = {
      {"image: 'bios'", "bios"},
      {"image: 'both'", "bios"},
      {"image: 'uefi'", "uefi"},
      {"image: 'uefi' qemu { kernel: '/vmlinuz' }", "bios"},
      {"image: 'both' firmware: FIRMWARE_SECURE", "secure"},
      {"image: 'none' firmware: FIRMWARE_UEFI", "uefi"},
      {"image: 'uefi' firmware: FIRMWARE_BIOS", "image 'uefi' boots only with UEFI"},
      {"image: 'bios' firmware: FIRMWARE_UEFI",
       "image 'bios' boots only with a BIOS: it has no EFI partition"},
      {"image: 'uefi' memory_bytes: 33554432", "memory is 32M, but UEFI needs at least 128M"},
      {"firmware: FIRMWARE_BOTH", "unknown firmware"},
      {"firmware: FIRMWARE_UEFI process { argv: 'true' }", "a process has no firmware"},
  };
  int count = 0;
  for (const auto& row : rows) {
    const auto created = create("vm" + std::to_string(++count), row.spec);
    EXPECT_EQ(created.has_vm() ? firmware_name(created.vm().spec()) : created.message(),
              row.expected);
    EXPECT_EQ(firmware_disk_of(created.vm()) != nullptr, is_uefi(created.vm().spec())) << row.spec;
  }
}

TEST_F(firmware, a_uefi_vm_and_its_replicas_avoid_nodes_without_ovmf) {
  const auto refused = create("web", "firmware: FIRMWARE_SECURE placement { node: 3 }");
  EXPECT_EQ(code_of(refused), errc::unplaceable);
  EXPECT_THAT(refused.DebugString(), HasSubstr("LACKS_FIRMWARE"));
  const auto created = create("web", "firmware: FIRMWARE_UEFI copies: 3").vm();
  ASSERT_EQ(created.disks_size(), 1)
      << "even a VM without a disk has replicas of its UEFI variables";
  EXPECT_EQ(created.disks(0).copies_size(), 2);
  EXPECT_EQ(replica_on(created, node_id{3}), nullptr);
  run_and_stop();
  f.node_down(created.node());
  EXPECT_EQ(f.vm("web").node(), created.node())
      << "the firmware disk binds the VM to its node, like any disk";
}

TEST_F(firmware, the_firmware_disk_is_hidden_from_users_and_counts_against_no_quota) {
  ASSERT_EQ(code_of(run_text("disk_create { name: 'firmware' bytes: 512 }")), errc::ok);
  for (const char* name : {"web", "db"})
    EXPECT_EQ(disk_bytes_of(create(name, "image: 'uefi'").vm().spec()), testing::MiB);
  run_and_stop();
  for (const char* verb : {"disk_detach", "disk_delete", "disk_set"})
    EXPECT_EQ(code_of(run_text(std::string{verb} + " { name: '_firmware' }")), errc::not_found)
        << verb;
  run_text("vm_action { name: 'web' action: VM_DELETE keep_disks: true }");
  auto gone = f.vm_report_for("web", pb::PHASE_DELETING);
  gone.set_gone(true);
  f.report(f.vm("web").node(), gone);
  const auto left = f.ask(testing::from_text<pb::Query>("disk_list {}")).disks();
  ASSERT_EQ(left.items_size(), 2);
  EXPECT_EQ(left.items(0).key() + " " + left.items(1).key(), "default/firmware default/web");
}

TEST_F(firmware, the_firmware_disk_is_restored_from_the_trash) {
  const auto id = firmware_disk_of(create("web", "image: 'uefi'").vm())->id();
  run_and_stop();
  f.act("web", pb::VM_DELETE);
  auto gone = f.vm_report_for("web", pb::PHASE_DELETING);
  gone.set_gone(true);
  f.report(f.vm("web").node(), gone);
  const auto back = run_text("vm_undelete { which { name: 'web' } force: true }").vm();
  ASSERT_NE(firmware_disk_of(back), nullptr);
  EXPECT_EQ(firmware_disk_of(back)->id(), id);
}

TEST_F(firmware, can_be_changed_only_while_the_vm_is_stopped_and_forces_a_replica_comparison) {
  ASSERT_EQ(code_of(create("web", "image: 'both' placement { node: 1 }")), errc::ok);
  EXPECT_EQ(code_of(set_firmware("BIOS")), errc::ok) << "the VM already has a BIOS";
  EXPECT_EQ(set_firmware("UEFI").hint(), "`vm stop web` first");
  run_and_stop();
  EXPECT_THAT(set("renew_keys: true").message(), HasSubstr("does not use secure boot"));
  EXPECT_THAT(set("reset_variables: true").message(), HasSubstr("uses a BIOS"));
  const auto secure = set_firmware("SECURE").vm();
  ASSERT_EQ(secure.disks_size(), 2);
  EXPECT_EQ(secure.disks(1).copies_size(), 2);
  EXPECT_TRUE(secure.disks_open());
  EXPECT_EQ(secure.keys_index(), 0U);
  EXPECT_NE(set("renew_keys: true").vm().keys_index(), 0U);
  EXPECT_EQ(f.vm("web").events().rbegin()->text(),
            "gets Microsoft's 2023 secure boot keys at its next start");
  EXPECT_EQ(set_firmware("BIOS").vm().disks(1).id(), secure.disks(1).id())
      << "the firmware disk is kept for switching back";
}

TEST_F(firmware, a_snapshot_keeps_the_firmware_and_the_uefi_variables_of_its_vm) {
  const auto web = create("web", "image: 'both' firmware: FIRMWARE_SECURE").vm();
  add("good", "firmware: FIRMWARE_BOTH source { vm: 'web' vm_id: " + std::to_string(web.id()) +
                  " }" + file('a') + file('b', "_firmware"));
  const auto clone = create("clone", "image: 'good'").vm();
  EXPECT_EQ(firmware_name(clone.spec()), "secure");
  ASSERT_EQ(clone.disks_size(), 2);
  EXPECT_EQ(firmware_disk_of(clone)->base(), std::string(32, 'b'));
  EXPECT_EQ(firmware_disk_of(clone)->bytes(), firmware_disk_bytes);
  EXPECT_EQ(clone.spec().attached_bytes(), 0U);

  run_and_stop();
  ASSERT_EQ(code_of(set("renew_keys: true")), errc::ok);
  const auto restore = [&](const std::string& image) {
    return run_text("snapshot_restore { discard: true vm: 'web' image: '" + image + "' }");
  };
  const auto back = restore("good").vm();
  EXPECT_EQ(back.disks(1).base(), std::string(32, 'b'));
  EXPECT_EQ(back.keys_index(), 0U) << "the key renewal does not apply to the restored variables";
  EXPECT_EQ(restore("bios").hint(), "`vm set web --firmware bios` first");
  EXPECT_EQ(restore("uefi").vm().disks(1).base(), "")
      << "a different system starts with new variables";
}

}  // namespace
}  // namespace blixard::state
