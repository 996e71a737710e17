// Tests the commands that the leader proposes automatically: placing VMs that have no node, and
// migrating VMs off a draining node.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "messages/proto.hpp"
#include "runtime/consensus/controllers/placement_controller.hpp"
#include "runtime/consensus/controllers/replica_controller.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::consensus {
namespace {

using state::testing::code_of;
using state::testing::fixture;
using ::testing::ElementsAre;
using ::testing::IsEmpty;

constexpr std::uint64_t ms = 1'000'000;

struct leader : ::testing::Test {
  fixture f;
  std::uint64_t now_ns = 5000 * ms;

  void add_node(std::uint64_t id) {
    auto n = fixture::node_of(id);
    n.set_level(1);
    n.set_disk(id * 100);
    ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
  }
  void create(const std::string& name, std::uint64_t node, std::uint32_t priority = 500) {
    auto spec = fixture::spec_of(name);
    spec.set_priority(priority);
    ASSERT_EQ(code_of(f.create(spec, node)), errc::ok);
  }
};

struct vm_placement : leader {
  placement_controller controller;

  std::vector<std::string> due(std::int64_t wall_ms = 1234) {
    std::vector<std::string> out;
    for (const auto& p : controller.due(f.sm, wall_ms, now_ns)) out.push_back(p.vm->spec().name());
    return out;
  }
};

TEST_F(vm_placement, is_requested_once_until_something_changes) {
  add_node(1);
  create("web", 1);
  f.node_down(1);
  EXPECT_THAT(due(), ElementsAre("web"));
  EXPECT_THAT(due(), IsEmpty());
  add_node(2);  // the VM may fit on the new node
  EXPECT_THAT(due(), ElementsAre("web"));
  EXPECT_THAT(due(), IsEmpty());
  controller.retry_all();  // as if the placement proposal had been lost
  EXPECT_THAT(due(), ElementsAre("web"));
}

TEST_F(vm_placement, of_many_vms_is_spread_over_several_ticks) {
  auto big = fixture::node_of(1, 10'000, 10'000 * state::testing::GiB);
  ASSERT_EQ(code_of(f.register_node(big)), errc::ok);
  const auto many = placement_controller::per_tick + 10;
  for (std::size_t i = 0; i < many; ++i) create("vm" + std::to_string(i), 1);
  f.node_down(1);
  EXPECT_EQ(due().size(), placement_controller::per_tick);
  EXPECT_EQ(due().size(), 10U);
}

struct drain : leader {
  replica_controller controller{600'000};

  void SetUp() override {
    add_node(1);
    add_node(2);
    pb::Command level;
    level.mutable_cluster_level()->set_level(1);
    ASSERT_EQ(code_of(f.run(level)), errc::ok);
    create("low", 1, 100);
    create("high", 1, 900);
    create("usual", 1, 500);
    set_node_1_draining(true);
  }
  void set_node_1_draining(bool on) {
    pb::Command c;
    c.mutable_node_drain()->set_node(1);
    c.mutable_node_drain()->set_drain(on);
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  std::vector<pb::Command> due() {
    std::vector<pb::Command> out;
    for (const auto& bytes : controller.due(f.sm, 1234, now_ns))
      EXPECT_TRUE(parse(out.emplace_back(), bytes));
    return out;
  }
  static std::vector<std::string> names(const std::vector<pb::Command>& all) {
    std::vector<std::string> out;
    out.reserve(all.size());
    for (const auto& c : all) out.push_back(c.vm_move().name());
    return out;
  }
};

TEST_F(drain, migrates_the_highest_priority_vms_first_and_a_few_at_a_time) {
  const auto first = due();
  EXPECT_THAT(names(first), ElementsAre("high", "usual"));
  EXPECT_THAT(due(), IsEmpty());
  for (const auto& move : first) EXPECT_EQ(code_of(f.run(move)), errc::ok);
  now_ns += 1000 * ms;
  EXPECT_THAT(due(), IsEmpty()) << "both VMs are still migrating";
  for (const auto* name : {"high", "usual"}) {
    f.observe(name, pb::PHASE_STOPPED);
    ASSERT_NE(f.vm(name).node(), 1U) << name;
  }
  now_ns += 3000 * ms;
  EXPECT_THAT(due(), IsEmpty()) << "both VMs are still starting on their new node";
  f.observe("high", pb::PHASE_RUNNING);
  EXPECT_THAT(names(due()), ElementsAre("low"));
}

TEST_F(drain, never_stops_two_vms_of_an_anti_affinity_group_together) {
  set_node_1_draining(false);
  add_node(3);
  for (const std::uint64_t node : {1, 2}) {
    auto spec = fixture::spec_of("replica" + std::to_string(node));
    spec.set_priority(1000);
    spec.mutable_placement()->set_anti_affinity_group("db");
    ASSERT_EQ(code_of(f.create(spec, node)), errc::ok);
    f.observe(spec.name(), pb::PHASE_RUNNING);
  }
  pb::Command second;
  second.mutable_node_drain()->set_node(2);
  second.mutable_node_drain()->set_drain(true);
  ASSERT_EQ(code_of(f.run(second)), errc::ok);
  set_node_1_draining(true);
  const auto first = due();
  ASSERT_THAT(names(first), ::testing::Contains("replica1"));
  EXPECT_THAT(names(first), ::testing::Not(::testing::Contains("replica2")));
  for (const auto& move : first) f.run(move);
  f.observe("replica1", pb::PHASE_STOPPED);
  ASSERT_EQ(f.vm("replica1").node(), 3U);
  now_ns += 3000 * ms;
  EXPECT_THAT(names(due()), ::testing::Not(::testing::Contains("replica2")))
      << "replica1 is still starting";
  add_node(4);
  f.observe("replica1", pb::PHASE_FAILED);
  now_ns += 3000 * ms;
  EXPECT_THAT(names(due()), ::testing::Not(::testing::Contains("replica2")))
      << "replica1 has failed";
  f.observe("replica1", pb::PHASE_RUNNING);
  now_ns += 3000 * ms;
  EXPECT_THAT(names(due()), ::testing::Contains("replica2"));
}

TEST_F(drain, vms_that_fit_on_no_other_node_do_not_block_the_rest) {
  set_node_1_draining(false);
  auto large = fixture::node_of(1, 100);
  large.set_level(1);
  large.set_disk(100);
  large.set_incarnation(2);
  ASSERT_EQ(code_of(f.register_node(large)), errc::ok);
  for (std::size_t i = 0; i < 2 * state::default_max_migrations; ++i) {
    auto spec = fixture::spec_of("wide" + std::to_string(i));
    spec.set_priority(1000);
    spec.set_vcpus(fixture::node_of(2).capacity().vcpus() + 1);
    ASSERT_EQ(code_of(f.create(spec, 1)), errc::ok);
  }
  set_node_1_draining(true);
  EXPECT_THAT(names(due()), ElementsAre("high", "usual"));
}

}  // namespace
}  // namespace blixard::consensus
