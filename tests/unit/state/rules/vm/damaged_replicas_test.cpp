// Tests that migrations and failovers avoid a replica that is known to be damaged.
#include <gmock/gmock.h>

#include "messages/domain/levels.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/cluster/simulated_nodes.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::from_text;
using ::testing::HasSubstr;

/// The VM "db" runs on node 1, and has a replica on each node. The parameter is the damaged one.
struct damaged_replica : testing::named_disks, ::testing::WithParamInterface<std::uint64_t> {
  const std::uint64_t damaged = GetParam();
  const std::uint64_t sound = 5 - damaged;

  void SetUp() override {
    if (testing::tested_level() < early_repair_level)
      GTEST_SKIP() << "requires a higher feature level";
    named_disks::SetUp();
    create_vm("db", testing::GiB, 'a', 3);
    run_in_sync("db");
    ASSERT_EQ(f.vm("db").node(), 1U);
  }
  pb::Answer execute(const std::string& text) { return f.run(from_text<pb::Command>(text)); }
  void report_damage(std::uint64_t node, std::uint64_t repaired_index = 0) {
    auto c = from_text<pb::Command>("copies_change { what: DAMAGE }");
    c.mutable_copies_change()->set_repaired_index(repaired_index);
    c.mutable_copies_change()->set_node(node);
    c.mutable_copies_change()->set_disk_id(disk("db").id());
    c.mutable_copies_change()->add_damage()->set_damaged(node);
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  pb::Answer migrate(const std::string& where = "anywhere: true") {
    return execute("vm_move { name: 'db' cold: true " + where + " }");
  }
  [[nodiscard]] std::string to_damaged() const { return "to: " + std::to_string(damaged); }
  [[nodiscard]] std::uint64_t planned_node() {
    return plan_pending_vm(*f.sm.inventory(), f.vm("db"), {}).node();
  }
};
INSTANTIATE_TEST_SUITE_P(on_node, damaged_replica, ::testing::Values(2, 3));

TEST_P(damaged_replica, a_report_that_a_repair_has_overtaken_marks_nothing) {
  report_damage(damaged);
  const auto vm = f.vm("db");
  ASSERT_EQ(execute("copies_change { what: VERIFY node: 1 vm: " + std::to_string(vm.id()) +
                    " generation: " + std::to_string(vm.copies_generation()) +
                    " verified { id: " + std::to_string(vm.verifying().id()) +
                    " judged {} copies { node: " + std::to_string(sound) + " } copies { node: " +
                    std::to_string(damaged) + " differing: 1 damaged: 1 repaired: true } } }")
                .message(),
            "");
  report_damage(damaged);
  EXPECT_FALSE(disk("db").differs());
  report_damage(damaged, disk("db").repaired_index());
  EXPECT_TRUE(disk("db").differs());
}

TEST_P(damaged_replica, a_verification_can_be_aborted_after_the_last_disk_was_detached) {
  create_vm("web", 0, 'c');
  create_disk("data");
  ASSERT_EQ(attach("data", "web").message(), "");
  run_in_sync("web");
  ASSERT_EQ(execute("disk_verify { name: 'data' }").message(), "");
  stop("web");
  ASSERT_EQ(detach("data").message(), "");
  ASSERT_TRUE(f.vm("web").has_verifying() && f.vm("web").disks().empty());
  EXPECT_EQ(code_of(execute("disk_verify { name: 'web' abort: true }")), errc::ok);
  EXPECT_FALSE(f.vm("web").has_verifying());
}

TEST_P(damaged_replica, a_failover_chooses_the_sound_one) {
  report_damage(damaged);
  f.node_down(1, 100);
  EXPECT_EQ(planned_node(), sound);
}

TEST_P(damaged_replica, a_migration_chooses_the_sound_one_and_refuses_the_other) {
  report_damage(damaged);
  EXPECT_THAT(migrate(to_damaged()).hint(), HasSubstr("disk verify db --repair"));
  EXPECT_EQ(migrate().vm().move_to(), sound);
}

TEST_P(damaged_replica, a_node_without_a_replica_is_better) {
  report_damage(damaged);
  f.node_down(sound, sound * 100);
  join_node(4, 400);
  EXPECT_EQ(migrate().vm().move_to(), 4U);
}

TEST_P(damaged_replica, a_drain_and_a_return_wait_if_there_is_no_other_node) {
  report_damage(damaged);
  f.node_down(sound, sound * 100);
  EXPECT_EQ(code_of(migrate()), errc::unplaceable);
  const auto in = f.sm.inventory();
  EXPECT_EQ(drain_target_of(*in, f.vm("db")).stays.code(), pb::Why::HAS_DAMAGED_REPLICA);
  EXPECT_EQ(return_blocker(*in, f.vm("db"), node_id{damaged}).code(), pb::Why::HAS_DAMAGED_REPLICA);
}

TEST_P(damaged_replica, a_vm_whose_own_replica_is_damaged_too_prefers_the_sound_one) {
  report_damage(damaged);
  report_damage(1);
  EXPECT_EQ(migrate().vm().move_to(), sound);
  EXPECT_EQ(migrate(to_damaged()).message(), "") << "it loses nothing";
}

TEST_P(damaged_replica, damage_that_is_found_during_a_cold_migration_changes_the_target) {
  ASSERT_EQ(migrate(to_damaged()).message(), "");
  report_damage(damaged);
  ASSERT_EQ(change_replicas("db", change::CLOSE), errc::ok);
  f.observe("db", pb::PHASE_STOPPED);
  EXPECT_EQ(f.vm("db").phase(), pb::PHASE_PENDING);
  EXPECT_NE(planned_node(), damaged);
}

}  // namespace
}  // namespace blixard::state
