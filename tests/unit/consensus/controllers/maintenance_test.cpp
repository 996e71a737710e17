// Tests `node drain --keep-replicas` and `cluster maintain` against modelled hosts, in fixed
// scenarios and under random faults.
#include <gmock/gmock.h>

#include <deque>
#include <random>
#include <string>

#include "tests/unit/consensus/controllers/modelled_hosts.hpp"

namespace blixard::state::testing {
namespace {

using ::testing::Each;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::Pair;
using steps = pb::Maintenance;

struct patch_day : modelled_hosts {
  void SetUp() override {
    add_hosts(3);
    for (const std::uint64_t id : {1, 2, 3}) create_with_disk("vm" + std::to_string(id), id);
    replicas_created = 0;
  }
  void start(const std::string& more = {}) {
    ASSERT_EQ(run_text("maintenance_start { nodes: [1, 2, 3] " + more + " }").message(), "");
  }
  steps::Status run_to_end() {
    EXPECT_TRUE(run_until([this] { return maintenance().status() != steps::RUNNING; }))
        << maintenance().DebugString();
    return maintenance().status();
  }
  void run_to_step(steps::Step step) {
    ASSERT_TRUE(run_until([&] { return maintenance().step() == step; }));
  }
  void drain_keeping_replicas(int seconds) {
    ASSERT_EQ(run_text("node_drain { node: 1 drain: true keep_replicas_seconds: " +
                       std::to_string(seconds) + " }")
                  .message(),
              "");
    ASSERT_TRUE(run_until([this] { return !f.node(1).has_drain(); }));
  }
  void expect_everything_in_place() {
    for (const std::uint64_t id : {1, 2, 3}) {
      EXPECT_EQ(f.vm("vm" + std::to_string(id)).node(), id);
      EXPECT_EQ(f.node(id).state(), pb::NODE_READY);
      EXPECT_FALSE(f.node(id).live_only());
    }
  }
};

TEST_F(patch_day, a_drain_that_keeps_replicas_copies_nothing_and_leaves_stopped_vms) {
  create_with_disk("idle", 1);
  f.act("idle", pb::VM_STOP);
  const auto replicas = replicas_of("vm1");
  replicas_created = 0;
  drain_keeping_replicas(600);
  EXPECT_EQ(f.vm("vm1").node(), replicas[1]);
  EXPECT_EQ(f.vm("idle").node(), 1U);
  take_down(1, 300);
  run_for(310);
  EXPECT_EQ(replicas_of("vm1"), replicas);
  EXPECT_TRUE(is_in_sync_on(f.vm("vm1"), node_id{1}));
  EXPECT_EQ(replicas_created, 0);
  EXPECT_THAT(boots, Each(Pair(::testing::_, 1)));
}

TEST_F(patch_day, replicas_are_rebuilt_if_the_node_is_not_back_in_time) {
  drain_keeping_replicas(100);
  take_down(1, 1000);
  run_for(80);
  EXPECT_EQ(replicas_created, 0);
  run_for(60);
  EXPECT_THAT(replicas_of("vm1"), ElementsAre(2, 3));
}

TEST_F(patch_day, replicas_can_be_kept_for_at_most_a_week) {
  const std::string drain = "node_drain { node: 1 drain: true keep_replicas_seconds: ";
  EXPECT_EQ(code_of(run_text(drain + "604801 }")), errc::invalid_argument);
  EXPECT_EQ(code_of(run_text(drain + "604800 }")), errc::ok);
}

TEST_F(patch_day, an_ordinary_drain_afterwards_moves_the_replicas_too) {
  drain_keeping_replicas(600);
  run_text("node_drain { node: 1 drain: true }");
  ASSERT_TRUE(run_until([this] { return !f.node(1).has_drain(); }));
  EXPECT_THAT(replicas_of("vm1"), ElementsAre(2, 3));
}

TEST_F(patch_day, the_plan_names_the_vms_that_will_have_one_replica) {
  std::vector<std::string> expected;
  for (const auto* name : {"vm1", "vm2", "vm3"})
    if (replicas_of(name)[0] == 1) expected.emplace_back(name);
  const auto plan = f.ask(from_text<pb::Query>("cluster_plan { drain: 1 keep_replicas: true }"));
  std::vector<std::string> degraded;
  for (const auto& vm : plan.forecast().degraded()) degraded.push_back(vm.name());
  EXPECT_THAT(degraded, ::testing::UnorderedElementsAreArray(expected));
  ASSERT_EQ(plan.forecast().vms_size(), 1);
  EXPECT_EQ(plan.forecast().vms(0).to(), replicas_of("vm1")[1]);
}

TEST_F(patch_day, all_hosts_are_maintained_without_a_guest_reboot_or_a_disk_copy) {
  hosts[2].hook = steps::HOOK_SUCCEEDED;
  start();
  ASSERT_EQ(run_to_end(), steps::DONE);
  EXPECT_THAT(maintenance().rebooted(), ElementsAre(1, 3));
  for (const auto& each : hosts) EXPECT_EQ(each.second.hooks_run, 1);
  EXPECT_THAT(boots, Each(Pair(::testing::_, 1)));
  EXPECT_EQ(replicas_created, 0);
  expect_everything_in_place();
}

TEST_F(patch_day, bad_requests_start_nothing) {
  const auto refusal = [this](const std::string& fields) {
    return run_text("maintenance_start { " + fields + " }").message();
  };
  join_node(4);
  f.cordon(3);
  EXPECT_EQ(refusal(""), "no node is given");
  EXPECT_EQ(refusal("nodes: 9"), "there is no node 9");
  EXPECT_EQ(refusal("nodes: [1, 1]"), "node 1 is given twice");
  EXPECT_EQ(refusal("nodes: [1, 3]"), "node 3 is not ready");
  EXPECT_THAT(refusal("nodes: 4"), HasSubstr("no executable /etc/blixard/maintenance-hook"));
  EXPECT_THAT(refusal("nodes: 1 step_timeout_seconds: 86401"), HasSubstr("at most 1d"));
  EXPECT_EQ(refusal("resume: true"), "there is no maintenance to resume");
  EXPECT_EQ(last_maintenance(f.sm.contents()), nullptr);
  EXPECT_EQ(refusal("nodes: 1"), "");
  EXPECT_EQ(refusal("nodes: 2"), "a maintenance is already running");
}

TEST_F(patch_day, a_failed_hook_stops_it_with_the_node_drained_and_it_can_be_resumed) {
  hosts[2].hook = steps::NO_REPORT;
  start();
  ASSERT_EQ(run_to_end(), steps::FAILED);
  EXPECT_THAT(maintenance().reason(), HasSubstr("hook on node 2 exited with 100"));
  EXPECT_TRUE(f.node(2).draining());
  run_for(100);
  EXPECT_EQ(hosts[3].hooks_run, 0);
  hosts[2].hook = steps::NEEDS_REBOOT;
  ASSERT_EQ(run_text("maintenance_start { resume: true }").message(), "");
  ASSERT_EQ(run_to_end(), steps::DONE);
  EXPECT_EQ(hosts[1].hooks_run, 1);
  EXPECT_EQ(hosts[2].hooks_run, 2);
  expect_everything_in_place();
}

TEST_F(patch_day, it_can_be_cancelled_in_each_step_and_resumed) {
  start();
  for (const auto step : {steps::CHECKING, steps::DRAINING, steps::RUNNING_HOOK, steps::REBOOTING,
                          steps::SYNCING, steps::RETURNING}) {
    run_to_step(step);
    run_text("task_cancel: " + std::to_string(maintenance().begun().index()));
    ASSERT_EQ(maintenance().status(), steps::CANCELLED);
    run_for(100);
    const bool is_host_in_doubt = step >= steps::RUNNING_HOOK && step <= steps::SYNCING;
    EXPECT_EQ(f.node(1).draining(), is_host_in_doubt) << step;
    ASSERT_EQ(run_text("maintenance_start { resume: true }").message(), "");
  }
  ASSERT_EQ(run_to_end(), steps::DONE);
  EXPECT_THAT(boots, Each(Pair(::testing::_, 1)));
  expect_everything_in_place();
}

TEST_F(patch_day, a_vm_that_cannot_migrate_live_is_restarted_only_with_consent) {
  create_with_disk("bare", 2, "cpu: 'host'");
  start("step_timeout_seconds: 200");
  ASSERT_EQ(run_to_end(), steps::FAILED);
  EXPECT_THAT(maintenance().reason(),
              HasSubstr("bare cannot migrate live: it uses the host's CPU model"));
  EXPECT_EQ(f.node(2).state(), pb::NODE_READY);
  EXPECT_EQ(boots["bare"], 1);
  run_text("maintenance_start { resume: true allow_restarts: true }");
  ASSERT_EQ(run_to_end(), steps::DONE);
  EXPECT_EQ(boots["bare"], 3);
  EXPECT_EQ(boots["vm2"], 1);
}

TEST_F(patch_day, it_stops_if_a_migrated_vm_fails) {
  start();
  run_to_step(steps::SYNCING);
  f.observe("vm1", pb::PHASE_FAILED);
  ASSERT_EQ(run_to_end(), steps::FAILED);
  EXPECT_THAT(maintenance().reason(), HasSubstr("vm1 has failed or is unhealthy"));
  EXPECT_EQ(hosts[2].hooks_run, 0);
}

TEST_F(patch_day, it_waits_while_another_node_is_down) {
  take_down(3, 15);
  ASSERT_EQ(run_text("maintenance_start { nodes: 1 }").message(), "");
  run_for(10);
  EXPECT_EQ(maintenance().waiting(0), "the nodes in service have no majority without node 1");
  EXPECT_FALSE(f.node(1).draining());
}

TEST_F(patch_day, a_drained_node_counts_neither_as_a_voter_nor_as_a_replica) {
  drain_keeping_replicas(600);
  const auto other = replicas_of("vm1")[1];
  const auto plan = f.ask(from_text<pb::Query>(
      "cluster_plan { keep_replicas: true drain: " + std::to_string(other) + " }"));
  EXPECT_THAT(plan.forecast().degraded(),
              ::testing::Contains(::testing::Property(&pb::Fate::to, 0U)));
  run_text("maintenance_start { nodes: " + std::to_string(other) + " }");
  run_for(100);
  EXPECT_THAT(maintenance().waiting(), ::testing::Contains(HasSubstr("no majority")));
  EXPECT_THAT(maintenance().waiting(), ::testing::Contains(HasSubstr("only in-sync replica")));
  EXPECT_EQ(hosts[other].hooks_run, 0);
}

TEST_F(patch_day, a_node_that_is_uncordoned_is_no_longer_expected_to_be_away) {
  drain_keeping_replicas(100'000);
  f.cordon(1, false);
  take_down(1, 1000);
  run_for(100);
  EXPECT_THAT(replicas_of("vm1"), ElementsAre(2, 3));
}

TEST_F(patch_day, the_next_host_waits_until_the_replicas_have_caught_up) {
  start();
  run_to_step(steps::REBOOTING);
  can_resynchronise = false;
  run_for(300);
  EXPECT_EQ(maintenance().step(), steps::SYNCING);
  EXPECT_EQ(maintenance().done(), 0U);
  can_resynchronise = true;
  EXPECT_EQ(run_to_end(), steps::DONE);
}

TEST_F(patch_day, a_host_that_does_not_come_back_fails_it_and_its_replicas_are_rebuilt_later) {
  hosts[1].reboot_ticks = 100'000;
  start("step_timeout_seconds: 100");
  ASSERT_EQ(run_to_end(), steps::FAILED);
  EXPECT_THAT(maintenance().reason(), HasSubstr("the host of node 1 is rebooting"));
  EXPECT_EQ(replicas_created, 0);
  run_for(3700);
  EXPECT_THAT(replicas_of("vm1"), ElementsAre(2, 3));
}

TEST_F(patch_day, it_never_reboots_a_host_whose_drain_was_ended) {
  start();
  run_to_step(steps::RUNNING_HOOK);
  run_text("node_drain { node: 1 }");
  ASSERT_EQ(run_to_end(), steps::FAILED);
  EXPECT_THAT(maintenance().reason(), HasSubstr("was ended or changed by a user"));
  EXPECT_EQ(hosts[1].down_ticks, 0);
}

/// Leaders change, proposals are lost, repeated and delayed, replicas are slow, and users stop
/// VMs, and cancel and resume the maintenance.
struct patch_day_with_faults : modelled_hosts, ::testing::WithParamInterface<int> {
  std::mt19937_64 random{static_cast<std::uint64_t>(GetParam())};
  std::deque<pb::Command> in_flight;
  std::map<std::string, int> starts;

  bool one_in(std::uint64_t n) { return random() % n == 0; }
  void check_may_go_down(std::uint64_t node) {
    for (const auto& each : hosts) EXPECT_EQ(each.second.down_ticks, 0) << "a second host is down";
    for (const auto& each : starts) {
      const auto vm = f.vm(each.first);
      EXPECT_FALSE(vm.node() == node && vm.phase() == pb::PHASE_RUNNING) << each.first;
      EXPECT_TRUE(vm.phase() != pb::PHASE_RUNNING || is_in_sync_on(vm, node_id{vm.node()}));
    }
  }
  void inject_faults() {
    if (one_in(40)) leader.emplace();
    if (one_in(10)) can_resynchronise = !can_resynchronise;
    for (; !in_flight.empty() && !one_in(4); in_flight.pop_front()) f.run(in_flight.front());
    if (one_in(150)) run_text("task_cancel: " + std::to_string(maintenance().begun().index()));
    if (maintenance().status() == steps::CANCELLED && one_in(5) &&
        std::ranges::all_of(hosts, [](const auto& h) { return h.second.down_ticks == 0; }))
      run_text("maintenance_start { resume: true }");
    if (one_in(200)) f.act("vm" + std::to_string(random() % starts.size()), pb::VM_STOP);
  }
};

TEST_P(patch_day_with_faults, ends_with_all_hosts_patched_and_no_guest_rebooted) {
  add_hosts(3 + random() % 3);
  std::string nodes;
  for (auto& [id, each] : hosts) {
    nodes += " nodes: " + std::to_string(id);
    if (one_in(3)) each.hook = steps::HOOK_SUCCEEDED;
    each.reboot_ticks = 1 + static_cast<int>(random() % 40);
  }
  for (std::size_t i = 0; i < 2 * hosts.size(); ++i) {
    create_with_disk("vm" + std::to_string(i), 1 + i % hosts.size());
    starts["vm" + std::to_string(i)] = 1;
  }
  replicas_created = 0;
  propose = [this](const pb::Command& c) {
    if (!one_in(8)) in_flight.push_back(c);
    if (one_in(8)) in_flight.push_back(c);
  };
  before_hook_or_reboot = [this](std::uint64_t node) { check_may_go_down(node); };
  ASSERT_EQ(run_text("maintenance_start {" + nodes + " }").message(), "");
  ASSERT_TRUE(run_until([this] {
    inject_faults();
    return maintenance().status() == steps::DONE || maintenance().status() == steps::FAILED;
  })) << maintenance().DebugString()
      << f.ask(from_text<pb::Query>("task_list {}")).DebugString();
  EXPECT_EQ(maintenance().reason(), "");
  for (const auto& [id, each] : hosts) {
    EXPECT_GE(each.hooks_run, 1) << id;
    EXPECT_EQ(f.node(id).state(), pb::NODE_READY) << id;
  }
  EXPECT_EQ(boots, starts);
  EXPECT_EQ(replicas_created, 0);
}
INSTANTIATE_TEST_SUITE_P(seeds, patch_day_with_faults, ::testing::Range(0, 60));

}  // namespace
}  // namespace blixard::state::testing
