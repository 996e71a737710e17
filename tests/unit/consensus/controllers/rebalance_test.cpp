// Tests the plans of `cluster rebalance` by carrying them out on modelled hosts.
#include "runtime/state/rules/cluster/rebalance.hpp"

#include <gmock/gmock.h>

#include <string>

#include "tests/unit/consensus/controllers/modelled_hosts.hpp"

namespace blixard::state::testing {
namespace {

struct uneven_hosts : modelled_hosts {
  [[nodiscard]] pb::RebalancePlan plan(std::uint32_t limit = 20) const {
    return f.ask(from_text<pb::Query>("rebalance_plan: " + std::to_string(limit))).rebalance();
  }
  void create_many(int count, std::uint64_t node, const std::string& more = {}) {
    while (count-- > 0) create_with_disk("vm" + std::to_string(boots.size()), node, more);
  }
  void carry_out(const pb::RebalancePlan& planned) {
    for (const auto& move : planned.moves()) {
      const auto what = "name: '" + move.name() + "' to: " + std::to_string(move.to());
      ASSERT_EQ(run_text(move.is_replica() ? "replica_move { " + what +
                                                 " from: " + std::to_string(move.from()) + " }"
                                           : "vm_move { " + what + " }")
                    .message(),
                "");
      run_for(15);
    }
  }
  /// Checks that the plan's figures come true, and that no second plan undoes it.
  void expect_as_planned(const pb::RebalancePlan& planned) {
    carry_out(planned);
    const auto after = plan();
    EXPECT_EQ(after.moves_size(), 0) << after.DebugString();
    EXPECT_EQ(after.at_risk_before(), planned.at_risk_after());
    for (int i = 0; i < planned.nodes_size(); ++i) {
      EXPECT_EQ(after.nodes(i).memory_before(), planned.nodes(i).memory_after()) << i;
      EXPECT_EQ(after.nodes(i).disk_before(), planned.nodes(i).disk_after()) << i;
    }
    EXPECT_THAT(boots, ::testing::Each(::testing::Pair(::testing::_, 1)));
  }
};

TEST_F(uneven_hosts, memory_is_evened_out_by_migrations_that_copy_no_disk) {
  add_hosts(3);
  create_many(6, 1, "memory_bytes: 1073741824");
  const auto planned = plan();
  EXPECT_EQ(planned.moves_size(), 4);
  for (const auto& move : planned.moves()) EXPECT_EQ(move.disk_bytes(), 0U);
  for (const auto& node : planned.nodes()) EXPECT_EQ(node.memory_after(), 25U);
  run_for(100);
  EXPECT_EQ(f.sm.vms_on(node_id{1}).size(), 6U) << "nothing moves by itself";
  expect_as_planned(planned);
}

TEST_F(uneven_hosts, a_new_node_gets_replicas) {
  add_hosts(2);
  for (const std::uint64_t node : {1, 2}) create_many(3, node, "disk_bytes: 10737418240");
  add_hosts(1);
  const auto planned = plan();
  EXPECT_EQ(planned.nodes(2).disk_before(), 0U);
  EXPECT_GE(planned.nodes(2).disk_after(), 30U);
  expect_as_planned(planned);
  for (const auto& each : boots) EXPECT_EQ(replicas_of(each.first).size(), 2U);
}

TEST_F(uneven_hosts, tolerance_of_one_failure_is_restored) {
  add_hosts(2);
  for (const std::uint64_t node : {1, 2}) create_many(3, node, "memory_bytes: 1610612736");
  add_hosts(1);
  const auto planned = plan();
  EXPECT_EQ(planned.at_risk_before(), 2U);
  EXPECT_EQ(planned.at_risk_after(), 0U);
  expect_as_planned(planned);
}

TEST_F(uneven_hosts, vms_that_would_restart_or_are_pinned_stay) {
  add_hosts(3);
  create_many(3, 1, "memory_bytes: 1073741824 cpu: 'host'");
  create_many(3, 1, "memory_bytes: 1073741824 placement { node: 1 }");
  const auto planned = plan();
  for (const auto& move : planned.moves()) EXPECT_TRUE(move.is_replica()) << move.name();
  EXPECT_EQ(planned.blocked_count(), 3U) << "a pinned VM is where its owner wants it";
}

TEST_F(uneven_hosts, a_vm_does_not_migrate_to_a_node_that_has_a_vm_of_its_group) {
  add_hosts(2);
  const std::string group = "placement { anti_affinity_group: 'g' soft: true } ";
  create_many(2, 1, group + "memory_bytes: 1073741824");
  EXPECT_EQ(plan().moves_size(), 1);
  create_many(1, 2, group + "memory_bytes: 67108864");
  EXPECT_EQ(plan().moves_size(), 0) << plan().DebugString();
}

TEST_F(uneven_hosts, a_vm_stays_in_its_zone_and_replicas_keep_their_number_of_zones) {
  add_hosts(3);
  const auto set_zone = [&](std::uint64_t node, const std::string& zone) {
    join_node(node, new_host + " labels { key: 'zone' value: '" + zone + "' }");
  };
  for (const std::uint64_t node : {1, 2, 3}) set_zone(node, node == 2 ? "b" : "a");
  for (const char* group : {"g", "h", "i", "j", "k", "l"})
    create_many(1, 1,
                std::string{"memory_bytes: 1073741824 disk_bytes: 10737418240 "} +
                    "placement { spread: 'zone' anti_affinity_group: '" + group + "' }");
  const auto planned = plan();
  ASSERT_GT(planned.moves_size(), 0);
  for (const auto& move : planned.moves())
    EXPECT_EQ(std::pair(move.from(), move.to()), std::pair(1UL, 3UL)) << move.DebugString();
}

TEST_F(uneven_hosts, nothing_moves_to_a_node_that_is_cordoned_or_down) {
  add_hosts(3);
  create_many(6, 1, "memory_bytes: 1073741824");
  f.cordon(2);
  take_down(3, 100);
  EXPECT_EQ(plan().moves_size(), 0);
}

TEST_F(uneven_hosts, a_plan_ends_at_its_limit) {
  add_hosts(3);
  create_many(6, 1, "memory_bytes: 1073741824");
  EXPECT_EQ(plan(2).moves_size(), 2);
  EXPECT_TRUE(plan(2).truncated());
  EXPECT_FALSE(plan(4).truncated());
}

TEST_F(uneven_hosts, a_moving_replica_stays_until_the_new_one_is_in_sync) {
  add_hosts(2);
  create_many(1, 1);
  add_hosts(1);
  can_resynchronise = false;
  EXPECT_EQ(code_of(run_text("replica_move { name: 'vm0' from: 1 to: 3 }")), errc::invalid_state);
  ASSERT_EQ(run_text("replica_move { name: 'vm0' from: 2 to: 3 }").message(), "");
  run_for(100);
  EXPECT_THAT(replicas_of("vm0"), ::testing::ElementsAre(1, 2, 3));
  can_resynchronise = true;
  run_for(15);
  EXPECT_THAT(replicas_of("vm0"), ::testing::ElementsAre(1, 3));
}

}  // namespace
}  // namespace blixard::state::testing
