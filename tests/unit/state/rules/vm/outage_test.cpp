// A node that was cut off: who has its VMs when it is back.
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
    if (testing::tested_level() < 2) GTEST_SKIP() << "of level 2";
    for (const std::uint64_t id : {1, 2}) ASSERT_EQ(code_of(come(id)), errc::ok);
    pb::Command c;
    c.mutable_cluster_level()->set_level(testing::tested_level());
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  pb::Answer come(std::uint64_t id, std::uint64_t incarnation = 1, std::uint64_t disk = 7) {
    auto n = fixture::node_of(id);
    n.set_level(limits::level);
    n.set_incarnation(incarnation);
    n.set_disk(disk);
    return f.register_node(n);
  }
  /// Runs on node 1, with a disk where `bytes` is not 0.
  void run(const std::string& name, std::uint64_t bytes = 0) {
    auto spec = fixture::spec_of(name);
    spec.set_disk_bytes(bytes);
    ASSERT_EQ(code_of(f.create(spec, 1)), errc::ok);
    ASSERT_EQ(code_of(f.observe(name, pb::PHASE_RUNNING)), errc::ok);
  }
};

TEST_F(outage, a_node_that_is_back_has_the_vms_that_nobody_has_taken_and_the_same_runs_of_them) {
  run("web");
  run("db", GiB);
  const auto placed = f.vm("web").placed_index();
  EXPECT_NE(placed, 0U);
  EXPECT_NE(f.vm("db").placed_index(), placed);
  f.node_down(1);
  EXPECT_EQ(f.vm("web").node(), 0U);
  EXPECT_EQ(f.vm("web").placed_index(), 0U);
  const auto generation = f.vm("web").generation();
  ASSERT_EQ(code_of(come(1, 2)), errc::ok);
  const auto vm = f.vm("web");
  EXPECT_EQ(vm.node(), 1U);
  EXPECT_EQ(vm.placed_index(), placed) << "its guard knows it by that";
  EXPECT_EQ(vm.generation(), generation + 1);
  EXPECT_FALSE(vm.has_left_behind());
  EXPECT_EQ(vm.events(vm.events_size() - 1).text(), "resumes where it was: node 1 is back");
  EXPECT_EQ(f.vm("db").node(), 1U);
  EXPECT_EQ(code_of(f.place(vm.id(), generation, 2)), errc::conflict) << "a plan of before";
}

TEST_F(outage, a_vm_that_has_run_since_before_an_update_is_given_back_too) {
  f = fixture{};
  come(1);
  pb::Command raise;
  raise.mutable_cluster_level()->set_level(1);
  f.run(raise);
  run("web");
  raise.mutable_cluster_level()->set_level(2);
  EXPECT_THAT(f.apply(raise).changed.vms, ::testing::SizeIs(1)) << "its node hears the number";
  const auto placed = f.vm("web").placed_index();
  EXPECT_NE(placed, 0U);
  f.node_down(1);
  come(1, 2);
  EXPECT_EQ(f.vm("web").placed_index(), placed);
}

TEST_F(outage, a_vm_that_is_changed_meanwhile_goes_on_with_what_it_had) {
  run("web");
  const auto address = f.vm("web").nics(0).address();
  f.node_down(1);
  pb::Command c;
  c.mutable_vm_set()->set_name("web");
  c.mutable_vm_set()->mutable_spec()->add_nics()->set_address("10.77.0.50");
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  ASSERT_EQ(code_of(come(1, 2)), errc::ok);
  const auto vm = f.vm("web");
  EXPECT_EQ(vm.node(), 1U);
  EXPECT_EQ(vm.nics(0).address(), address);
  ASSERT_EQ(vm.next().nics_size(), 1);
  EXPECT_EQ(vm.next().nics(0).address(), "10.77.0.50");
}

TEST_F(outage, whichever_entry_comes_first_wins) {
  run("web");
  const auto placed = f.vm("web").placed_index();
  f.node_down(1);
  ASSERT_EQ(code_of(f.place(f.vm("web").id(), f.vm("web").generation(), 2)), errc::ok);
  ASSERT_EQ(code_of(come(1, 2)), errc::ok);
  EXPECT_EQ(f.vm("web").node(), 2U);
  f.node_down(2);
  ASSERT_EQ(code_of(f.place(f.vm("web").id(), f.vm("web").generation(), 1)), errc::ok);
  EXPECT_EQ(f.vm("web").node(), 1U);
  EXPECT_NE(f.vm("web").placed_index(), placed) << "what stands still there is of another stay";
}

TEST_F(outage, what_has_happened_to_a_vm_since_counts) {
  for (const char* name : {"stopped", "restarted", "as-it-was"}) run(name);
  f.node_down(1);
  f.act("stopped", pb::VM_STOP);
  f.act("restarted", pb::VM_RESTART);
  ASSERT_EQ(code_of(come(1, 2)), errc::ok);
  EXPECT_EQ(f.vm("stopped").node(), 0U);
  EXPECT_EQ(f.vm("restarted").node(), 0U) << "it is to begin anew, and gets a node for that";
  EXPECT_EQ(f.vm("as-it-was").node(), 1U);
}

TEST_F(outage, another_data_directory_gets_nothing_back) {
  run("web");
  f.node_down(1);
  ASSERT_EQ(code_of(come(1, 2, 8)), errc::ok);
  EXPECT_EQ(f.vm("web").node(), 0U);
}

TEST_F(outage, a_start_elsewhere_waits_until_the_node_has_told_the_end) {
  run("db", GiB);
  auto failed = f.one_of("db", pb::PHASE_FAILED);
  ASSERT_EQ(code_of(f.report(1, failed)), errc::ok);  // its node will try again
  f.cordon(1);
  pb::Command start;
  start.mutable_vm_action()->set_name("db");
  start.mutable_vm_action()->set_accept_loss(true);
  ASSERT_EQ(code_of(f.run(start)), errc::ok);
  const auto told = f.vm("db");
  ASSERT_EQ(told.move_to(), 2U);
  EXPECT_EQ(told.node(), 1U) << "it may be cut off, and start the VM again";
  ASSERT_EQ(code_of(f.observe("db", pb::PHASE_STOPPED)), errc::ok);
  EXPECT_EQ(f.vm("db").node(), 2U);
  EXPECT_EQ(f.vm("db").move_to(), 0U);
}

}  // namespace
}  // namespace blixard::state
