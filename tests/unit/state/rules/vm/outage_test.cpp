// Tests what happens to a node's VMs when the node returns after it was partitioned and marked
// down.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::fixture;
using testing::GiB;

struct outage : ::testing::Test {
  fixture f;

  void SetUp() override {
    if (testing::tested_level() < 2) GTEST_SKIP() << "requires feature level 2";
    for (const std::uint64_t id : {1, 2}) ASSERT_EQ(code_of(join_node(id)), errc::ok);
    pb::Command c;
    c.mutable_cluster_level()->set_level(testing::tested_level());
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  pb::Answer join_node(std::uint64_t id, std::uint64_t incarnation = 1, std::uint64_t disk = 7) {
    auto n = fixture::node_of(id);
    n.set_level(limits::level);
    n.set_incarnation(incarnation);
    n.set_disk(disk);
    return f.register_node(n);
  }
  /// Runs a VM on node 1, with a disk unless `bytes` is 0.
  void run(const std::string& name, std::uint64_t bytes = 0) {
    auto spec = fixture::spec_of(name);
    spec.set_disk_bytes(bytes);
    ASSERT_EQ(code_of(f.create(spec, 1)), errc::ok);
    ASSERT_EQ(code_of(f.observe(name, pb::PHASE_RUNNING)), errc::ok);
  }
};

TEST_F(outage, a_returning_node_resumes_the_vms_that_were_not_placed_elsewhere) {
  run("web");
  run("db", GiB);
  const auto placed = f.vm("web").placed_index();
  EXPECT_NE(placed, 0U);
  EXPECT_NE(f.vm("db").placed_index(), placed);
  f.node_down(1);
  EXPECT_EQ(f.vm("web").node(), 0U);
  EXPECT_EQ(f.vm("web").placed_index(), 0U);
  const auto generation = f.vm("web").generation();
  ASSERT_EQ(code_of(join_node(1, 2)), errc::ok);
  const auto vm = f.vm("web");
  EXPECT_EQ(vm.node(), 1U);
  EXPECT_EQ(vm.placed_index(), placed) << "the guard identifies the run by this index";
  EXPECT_EQ(vm.generation(), generation + 1);
  EXPECT_FALSE(vm.has_left_behind());
  EXPECT_EQ(vm.events(vm.events_size() - 1).text(), "stays on node 1, which is back");
  EXPECT_EQ(f.vm("db").node(), 1U);
  EXPECT_EQ(code_of(f.place(vm.id(), generation, 2)), errc::conflict)
      << "a placement planned before the node returned is stale";
}

TEST_F(outage, a_vm_started_before_the_level_was_raised_is_resumed_too) {
  f = fixture{};
  join_node(1);
  pb::Command raise;
  raise.mutable_cluster_level()->set_level(1);
  f.run(raise);
  run("web");
  raise.mutable_cluster_level()->set_level(2);
  EXPECT_THAT(f.apply(raise).changed.vms, ::testing::SizeIs(1))
      << "the VM's node is notified of the placement index";
  const auto placed = f.vm("web").placed_index();
  EXPECT_NE(placed, 0U);
  f.node_down(1);
  join_node(1, 2);
  EXPECT_EQ(f.vm("web").placed_index(), placed);
}

TEST_F(outage, a_vm_changed_during_the_outage_resumes_with_its_old_spec) {
  run("web");
  const auto address = f.vm("web").nics(0).address();
  f.node_down(1);
  pb::Command c;
  c.mutable_vm_set()->set_name("web");
  c.mutable_vm_set()->mutable_spec()->add_nics()->set_address("10.77.0.50");
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  ASSERT_EQ(code_of(join_node(1, 2)), errc::ok);
  const auto vm = f.vm("web");
  EXPECT_EQ(vm.node(), 1U);
  EXPECT_EQ(vm.nics(0).address(), address);
  ASSERT_EQ(vm.next().nics_size(), 1);
  EXPECT_EQ(vm.next().nics(0).address(), "10.77.0.50");
}

TEST_F(outage, if_placement_and_the_nodes_return_race_the_first_in_the_log_wins) {
  run("web");
  const auto placed = f.vm("web").placed_index();
  f.node_down(1);
  ASSERT_EQ(code_of(f.place(f.vm("web").id(), f.vm("web").generation(), 2)), errc::ok);
  ASSERT_EQ(code_of(join_node(1, 2)), errc::ok);
  EXPECT_EQ(f.vm("web").node(), 2U);
  f.node_down(2);
  ASSERT_EQ(code_of(f.place(f.vm("web").id(), f.vm("web").generation(), 1)), errc::ok);
  EXPECT_EQ(f.vm("web").node(), 1U);
  EXPECT_NE(f.vm("web").placed_index(), placed)
      << "the guest that is paused on node 1 belongs to an earlier placement";
}

TEST_F(outage, a_vm_stopped_or_restarted_during_the_outage_is_not_resumed) {
  for (const char* name : {"stopped", "restarted", "as-it-was"}) run(name);
  f.node_down(1);
  f.act("stopped", pb::VM_STOP);
  f.act("restarted", pb::VM_RESTART);
  ASSERT_EQ(code_of(join_node(1, 2)), errc::ok);
  EXPECT_EQ(f.vm("stopped").node(), 0U);
  EXPECT_EQ(f.vm("restarted").node(), 0U) << "the VM must boot again, so it is placed again";
  EXPECT_EQ(f.vm("as-it-was").node(), 1U);
}

TEST_F(outage, a_node_returning_with_another_data_directory_resumes_nothing) {
  run("web");
  f.node_down(1);
  ASSERT_EQ(code_of(join_node(1, 2, 8)), errc::ok);
  EXPECT_EQ(f.vm("web").node(), 0U);
}

TEST_F(outage, a_start_elsewhere_waits_until_the_old_node_reports_the_vm_stopped) {
  run("db", GiB);
  auto failed = f.vm_report_for("db", pb::PHASE_FAILED);
  ASSERT_EQ(code_of(f.report(1, failed)), errc::ok);  // the node will restart the VM
  f.cordon(1);
  f.run(testing::from_text<pb::Command>(
      "node_pools { node: 1 incarnation: 1 pools { has_failed: true } }"));
  pb::Command start;
  start.mutable_vm_action()->set_name("db");
  start.mutable_vm_action()->set_accept_loss(true);
  ASSERT_EQ(code_of(f.run(start)), errc::ok);
  const auto after_start = f.vm("db");
  ASSERT_EQ(after_start.move_to(), 2U);
  EXPECT_EQ(after_start.node(), 1U) << "node 1 may be partitioned and could restart the VM";
  ASSERT_EQ(code_of(f.observe("db", pb::PHASE_STOPPED)), errc::ok);
  EXPECT_EQ(f.vm("db").node(), 2U);
  EXPECT_EQ(f.vm("db").move_to(), 0U);
}

}  // namespace
}  // namespace blixard::state
