// Tests which rebuilds the leader lets run.
#include <gmock/gmock.h>

#include "runtime/consensus/controllers/turn_controller.hpp"
#include "tests/unit/state/live_cluster.hpp"

namespace blixard::consensus {
namespace {

/// Each VM is named by a letter, runs on node 1, and has a replica that asks for a turn.
struct rebuild_turns : state::testing::live_cluster {
  void SetUp() override {
    for (const std::uint64_t id : {1, 2, 3}) join_node(id);
  }
  void propose(char name, const std::string& change, int replica = 1) {
    const auto vm = f.vm({name});
    ASSERT_EQ(run_text("copies_change { node: 1 stamped: [1, 2, 3] vm: " + std::to_string(vm.id()) +
                       " generation: " + std::to_string(vm.copies_generation()) + " copy: " +
                       std::to_string(vm.disks(0).copies(replica).node()) + " " + change + " }")
                  .message(),
              "");
  }
  void ask(char name, const std::string& spec = "", const std::string& turn = "") {
    auto c = state::testing::fixture::create_command(
        state::testing::from_text<pb::VmSpec>("name: '" + std::string{name} +
                                              "' disk_bytes: 1073741824 " + spec),
        1);
    c.mutable_vm_create()->set_uuid(std::string(16, name));
    c.mutable_vm_create()->set_disk_id(std::string(16, name));
    ASSERT_EQ(f.run(c).message(), "");
    report_running({name});
    propose(name, "what: OPEN");
    propose(name, "what: PROGRESS turn { bytes: 1073741824 " + turn + " }");
  }
  std::string granted_after(std::uint64_t seconds = 1) {
    leader.clear();
    for (const auto& c : leader.due(f.sm, f.clock_ms, now += seconds * 1'000'000'000))
      EXPECT_EQ(f.apply_bytes(c.text()).answer->message(), "");
    std::string out;
    bandwidth = 0;
    for (const auto& vm : f.sm.vms_after({}, 100))
      if (const auto& turn = vm->disks(0).copies(1).turn(); turn.is_granted()) {
        out += vm->spec().name();
        bandwidth += turn.bandwidth();
      }
    return out;
  }

  turn_controller leader;
  std::uint64_t now = 0;
  std::uint64_t bandwidth = 0;  // of all turns
};

TEST_F(rebuild_turns, two_full_copies_run_at_once_and_the_least_protected_come_first) {
  ask('a', "copies: 3 priority: 900");
  propose('a', "what: IN_SYNC", 2);
  ask('b');
  EXPECT_EQ(granted_after(), "ab");
  ask('c');
  ask('d', "priority: 800");
  EXPECT_EQ(granted_after(), "bd");
  propose('b', "what: IN_SYNC");
  EXPECT_EQ(granted_after(), "cd");
}

TEST_F(rebuild_turns, a_short_catch_up_does_not_wait_but_shares_the_bandwidth) {
  ASSERT_EQ(run_text("cluster_set { node_bandwidth: 8388608 }").message(), "");
  for (const char name : {'a', 'b', 'c'}) ask(name);
  EXPECT_EQ(granted_after(), "ab");
  EXPECT_EQ(bandwidth, 7U << 20);
  for (const char name : {'d', 'e'}) ask(name, "", "is_catch_up: true");
  EXPECT_EQ(granted_after(), "abde");
  EXPECT_EQ(bandwidth, 7U << 20);
}

TEST_F(rebuild_turns, a_vm_with_two_new_replicas_takes_one_turn) {
  ask('a', "copies: 3");
  propose('a', "what: PROGRESS turn { bytes: 1073741824 }", 2);
  ask('b');
  EXPECT_EQ(granted_after(), "ab");
}

TEST_F(rebuild_turns, a_catch_up_that_grows_into_a_full_copy_waits) {
  for (const char name : {'a', 'b'}) ask(name);
  ask('c', "", "is_catch_up: true");
  EXPECT_EQ(granted_after(), "abc");
  propose('c', "what: PROGRESS turn { bytes: 1073741825 is_catch_up: true }");
  EXPECT_EQ(granted_after(), "ab");
}

TEST_F(rebuild_turns, one_migration_runs_beside_the_rebuilds) {
  for (const char name : {'a', 'b', 'c', 'd'}) ask(name);
  EXPECT_EQ(granted_after(), "ab");
  for (const std::string name : {"c", "d"})
    ASSERT_EQ(run_text("vm_move { name: '" + name +
                       "' to: " + std::to_string(f.vm(name).disks(0).copies(1).node()) + " }")
                  .message(),
              "");
  EXPECT_EQ(granted_after(), "abc");
}

TEST_F(rebuild_turns, a_stalled_copy_gives_up_its_turn_until_no_other_waits) {
  for (const char name : {'a', 'b', 'c'}) ask(name);
  EXPECT_EQ(granted_after(), "ab");
  propose('b', "what: PROGRESS percent: 10");
  EXPECT_EQ(granted_after(89), "ab");
  EXPECT_EQ(granted_after(), "bc");
  propose('c', "what: IN_SYNC");
  EXPECT_EQ(granted_after(), "ab");
}

}  // namespace
}  // namespace blixard::consensus
