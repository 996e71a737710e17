// Tests the replicated state of a VM's TPM and of Windows guests.
#include <gmock/gmock.h>

#include <string>

#include "messages/domain/firmware.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/domain/vm_windows.hpp"
#include "tests/unit/state/live_cluster.hpp"

namespace blixard::state::testing {
namespace {

using ::testing::HasSubstr;

struct tpm_cluster : live_cluster {
  tpm_cluster() {
    join_node(1);
    join_node(2, "qemu { swtpm: true }");
  }
  pb::Answer create(const std::string& spec) {
    return run_text(
        "vm_create { uuid: 'uuuuuuuuuuuuuuuu' disk_id: 'dddddddddddddddd' spec { name: 'pc' " +
        spec + " } }");
  }
  pb::Answer set(const std::string& what) { return run_text("vm_set { name: 'pc' " + what + " }"); }
  void report_with(const std::string& what) {
    auto one = running("pc");
    one.MergeFrom(from_text<pb::VmReport::One>(what));
    f.report(f.vm("pc").node(), one);
  }
  void stop() {
    f.act("pc", pb::VM_STOP);
    f.observe("pc", pb::PHASE_STOPPED);
  }
  std::string history() const {
    std::string out;
    const auto pc = f.vm("pc");
    for (const auto& event : pc.events()) out += describe::sentence_for(event.why()) + "\n";
    return out;
  }
};

TEST_F(tpm_cluster, a_vm_with_a_tpm_runs_only_on_nodes_with_swtpm) {
  const auto refused = create("tpm: true placement { node: 1 }");
  EXPECT_THAT(refused.DebugString(), HasSubstr("does not have swtpm, which is required for a TPM"));
  EXPECT_THAT(refused.hint(), HasSubstr("install the package swtpm on node 1"));
  const auto pc = create("tpm: true disk_bytes: 1048576").vm();
  EXPECT_EQ(pc.node(), 2U);
  ASSERT_NE(firmware_disk_of(pc), nullptr);
  ASSERT_EQ(firmware_disk_of(pc)->copies_size(), 2);
  ASSERT_EQ(pc.misplaced_size(), 1);
  EXPECT_THAT(pc.misplaced(0).DebugString(), HasSubstr("does not have swtpm"));
}

TEST_F(tpm_cluster, a_stopped_vm_whose_only_disk_is_its_new_tpm_keeps_a_replica_when_it_migrates) {
  join_node(1, "qemu { swtpm: true }");
  const auto home = create("backend: BACKEND_QEMU").vm().node();
  report_with("");
  stop();
  const auto field = std::to_string(pb::VmSpec::kTpmFieldNumber);
  ASSERT_EQ(set("spec { tpm: true } fields: " + field).message(), "");
  ASSERT_EQ(run_text("vm_move { name: 'pc' to: " + std::to_string(3 - home) + " }").message(), "");
  EXPECT_TRUE(is_in_sync_on(f.vm("pc"), node_id{home}));
}

TEST_F(tpm_cluster, a_vm_gets_no_tpm_on_a_node_without_swtpm) {
  create("disk_bytes: 1048576 placement { node: 1 }");
  report_with("");
  stop();
  const std::string tpm =
      "spec { tpm: true } fields: " + std::to_string(pb::VmSpec::kTpmFieldNumber);
  EXPECT_EQ(set(tpm).message(), "node 1 does not have swtpm, which is required for a TPM");
  EXPECT_FALSE(f.vm("pc").spec().tpm());
}

TEST_F(tpm_cluster, a_new_tpm_can_be_requested_only_while_stopped_and_is_created_once) {
  create("tpm: true");
  report_with("");
  EXPECT_EQ(f.vm("pc").tpm_disk(), "");
  report_with("tpm_kept: true");
  const auto pc = f.vm("pc");
  ASSERT_NE(firmware_disk_of(pc), nullptr);
  EXPECT_EQ(pc.tpm_disk(), firmware_disk_of(pc)->id());
  EXPECT_NE(pc.tpm_disk(), "");
  EXPECT_THAT(set("spec { new_tpm: true }").message(), HasSubstr("is running, so its TPM"));
  stop();
  ASSERT_EQ(set("spec { new_tpm: true }").message(), "");
  f.act("pc", pb::VM_START);
  report_with("");
  EXPECT_TRUE(f.vm("pc").spec().new_tpm())
      << "the flag stays set until the TPM state is stored on the disk";
  report_with("tpm_kept: true");
  EXPECT_FALSE(f.vm("pc").spec().new_tpm());
  EXPECT_THAT(history(), HasSubstr("got a new TPM"));
}

TEST_F(tpm_cluster, drivers_and_clock_offset_reported_for_windows_persist_after_a_stop) {
  EXPECT_EQ(create("os: OS_WINDOWS disk_bytes: 1048576").vm().spec().stop_timeout_seconds(), 600U);
  report_with(
      "windows { emulated_disk: true has_virtio_driver: true clock_offset_seconds: -3600 }");
  // The node has restarted and has not inspected the guest yet.
  report_with("windows { emulated_disk: true }");
  stop();
  EXPECT_FALSE(starts_with_emulated_disk(f.vm("pc")));
  EXPECT_EQ(f.vm("pc").windows().last().clock_offset_seconds(), -3600);
  EXPECT_THAT(history(), HasSubstr("its disk switches to virtio at the next start"));
}

TEST_F(tpm_cluster, invalid_tpm_and_windows_specs_are_rejected) {
  const auto refusal = [this](const std::string& spec) { return create(spec).message(); };
  const std::string windows = "os: OS_WINDOWS disk_bytes: 1048576 ";
  EXPECT_THAT(refusal("tpm: true process { argv: 'true' }"), HasSubstr("a process has no"));
  EXPECT_THAT(refusal("new_tpm: true"), HasSubstr("--new-tpm requires a VM with a TPM"));
  EXPECT_THAT(refusal("hardware: HARDWARE_VIRTIO"),
              HasSubstr("--hardware applies only to Windows"));
  EXPECT_THAT(refusal("os: OS_WINDOWS"), HasSubstr("Windows needs a disk"));
  EXPECT_THAT(refusal(windows + "qemu { disk_image: '/a' }"), HasSubstr("not from a --disk-image"));
  EXPECT_THAT(refusal(windows + "first_boot { password_hash: '$6$x' }"),
              HasSubstr("does not support --user or --password-hash"));
}

}  // namespace
}  // namespace blixard::state::testing
