// Tests drains from start to finish: the commands that the leader proposes, and their effect on the
// state machine.
#include <gmock/gmock.h>

#include <map>
#include <string>
#include <vector>

#include "messages/proto.hpp"
#include "runtime/consensus/controllers/drain_controller.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "tests/unit/state/live_cluster.hpp"

namespace blixard::state::testing {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

struct a_drained_node : live_cluster {
  consensus::drain_controller leader;
  std::uint64_t now_ns = 0;

  void SetUp() override {
    for (const std::uint64_t id : {1, 2, 3}) join_node(id);
  }
  /// Runs the leader's next tick and returns the names of the VMs that it migrates.
  std::vector<std::string> tick() {
    std::vector<std::string> out;
    for (const auto& bytes : leader.due(f.sm, f.clock_ms, now_ns += 3'000'000'000)) {
      pb::Command c;
      EXPECT_TRUE(parse(c, bytes));
      EXPECT_EQ(f.run(c).message(), "");
      out.push_back(c.vm_move().name());
    }
    return out;
  }
  void finish_all_migrations() {
    for (auto moving = tick(); !moving.empty(); moving = tick())
      for (const auto& name : moving) {
        hand_over(name);
        report_arrival(name);
      }
  }
  std::uint64_t drain() { return run_text("node_drain { node: 1 drain: true }").index(); }
  std::uint64_t bring_back() { return run_text("node_drain { node: 1 back: true }").index(); }
  void host_stops(bool evacuate) {
    ASSERT_EQ(run_text("node_lease { node: 1 incarnation: 1 lease_seconds: 100 evacuate: " +
                       std::to_string(static_cast<int>(evacuate)) + " }")
                  .message(),
              "");
  }
  /// Returns the task, or an empty message if the task has ended.
  pb::Task task(std::uint64_t id) const {
    const auto a = f.ask(from_text<pb::Query>("task_show: " + std::to_string(id)));
    return a.tasks().items().empty() ? pb::Task{} : a.tasks().items(0);
  }
  std::string last_event_of(std::uint64_t id) const {
    const auto all = f.ask(from_text<pb::Query>("event_list {}"));
    std::string out;
    for (const auto& e : all.events().items())
      if (e.name() == std::to_string(id)) out = e.text().substr(e.text().find(": ") + 2);
    return out;
  }
};

TEST_F(a_drained_node, is_done_when_the_migrated_vms_are_running) {
  create_running("live", 1, "priority: 900");
  create_running("cold", 1, "cpu: 'host'");
  const auto id = drain();
  ASSERT_THAT(tick(), ElementsAre("live", "cold"));
  EXPECT_TRUE(f.vm("live").moving().live());
  EXPECT_TRUE(f.vm("live").moving().else_cold());
  EXPECT_FALSE(f.vm("cold").moving().live());
  for (const auto* name : {"live", "cold"}) hand_over(name);
  EXPECT_THAT(task(id).waiting(), ElementsAre("live is not yet running on node 2",
                                              "cold is not yet running on node 3"));
  report_arrival("live");
  f.observe("cold", pb::PHASE_FAILED);
  EXPECT_THAT(task(id).waiting(), ElementsAre("cold has failed on node 3"));
  EXPECT_EQ(task(id).vms_done(), 1U);
  report_arrival("cold");
  EXPECT_EQ(last_event_of(id), "drain node 1 is done");
}

TEST_F(a_drained_node, does_not_wait_for_a_vm_that_had_failed_before) {
  create_running("broken", 1);
  f.observe("broken", pb::PHASE_FAILED);
  const auto id = drain();
  tick();
  hand_over("broken");
  f.observe("broken", pb::PHASE_FAILED);
  EXPECT_EQ(last_event_of(id), "drain node 1 is done");
}

TEST_F(a_drained_node, keeps_the_migration_limit_across_a_leader_change) {
  for (const auto* name : {"a", "b", "c", "d", "e"}) create_running(name, 1);
  EXPECT_EQ(code_of(run_text("cluster_set { moves_at_once: 33 }")), errc::invalid_argument);
  EXPECT_EQ(code_of(run_text("cluster_set { moves_at_once: 0 }")), errc::invalid_argument);
  run_text("cluster_set { moves_at_once: 3 }");
  drain();
  ASSERT_THAT(tick(), ElementsAre("a", "b", "c"));
  for (const auto* name : {"a", "b"}) hand_over(name);
  leader = {};
  EXPECT_THAT(tick(), IsEmpty());
  report_arrival("b");
  EXPECT_THAT(tick(), ElementsAre("d"));
}

TEST_F(a_drained_node, keeps_the_migration_limit_when_commits_are_slow) {
  for (const auto* name : {"a", "b", "c", "d"}) create_running(name, 1);
  drain();
  std::vector<pb::Command> asked;
  for (const std::uint64_t at_ns : {1'000'000'000, 1'500'000'000})
    for (const auto& bytes : leader.due(f.sm, f.clock_ms, at_ns))
      ASSERT_TRUE(parse(asked.emplace_back(), bytes));
  std::vector<errc> answers;
  answers.reserve(asked.size());
  for (const auto& c : asked) answers.push_back(code_of(f.run(c)));
  ASSERT_THAT(answers, ElementsAre(errc::ok, errc::ok, errc::conflict, errc::conflict));
  run_text("node_drain { node: 1 }");
  EXPECT_EQ(code_of(f.run(asked.back())), errc::conflict) << "the drain is over";
  EXPECT_EQ(f.vm("d").move_to(), 0U);
}

TEST_F(a_drained_node, reports_a_plan_of_how_its_vms_would_return) {
  create_running("live", 1, "priority: 900");
  create_running("cold", 1, "priority: 800 cpu: 'host'");
  create_running("wide", 1, "vcpus: 5");
  create_running("other", 2);
  drain();
  finish_all_migrations();
  run_text("node_drain { node: 1 }");
  create_running("newcomer", 1, "vcpus: 2");
  run_text("node_cordon { node: 1 cordon: true }");
  std::vector<std::string> reported;
  const auto plan = f.ask(from_text<pb::Query>("cluster_plan { back: 1 }"));
  for (const auto& outcome : plan.forecast().vms())
    reported.push_back(outcome.name() + (outcome.live() ? " live" : ": " + outcome.note()));
  EXPECT_THAT(reported, ElementsAre("wide: it does not fit on node 1", "live live",
                                    "cold: it uses the host's CPU model"));
  EXPECT_EQ(code_of(f.ask(from_text<pb::Query>("cluster_plan { back: 9 }"))), errc::not_found);
  EXPECT_EQ(code_of(f.ask(from_text<pb::Query>("cluster_plan { back: 1 fail: 2 }"))),
            errc::invalid_argument);
}

TEST_F(a_drained_node, does_not_count_a_vms_own_reservation_against_it) {
  create_running("web", 1, "vcpus: 5");
  create_running("neighbour", 1, "vcpus: 3");
  run_text("node_cordon { node: 3 cordon: true }");
  ASSERT_EQ(run_text("vm_move { name: 'web' to: 2 }").message(), "");
  for (const auto* more : {"", "elsewhere: true"}) {
    const auto reported =
        f.ask(from_text<pb::Query>(std::string{"vm_explain { name: 'web' "} + more + " }"));
    std::vector<std::uint64_t> candidate_nodes;
    for (const auto& candidate : reported.decision().candidates())
      candidate_nodes.push_back(candidate.node());
    EXPECT_THAT(candidate_nodes, ::testing::Contains(2U)) << more;
  }
  EXPECT_EQ(run_text("vm_set { name: 'web' spec { vcpus: 6 } }").message(), "");
  EXPECT_EQ(f.vm("web").spec().vcpus(), 6U);
}

TEST_F(a_drained_node, migrates_its_vms_as_planned) {
  for (int i = 0; i < 7; ++i)
    create_running("vm" + std::to_string(i), 1,
                   "priority: " + std::to_string(i * 370 % 1000) +
                       " memory_bytes: " + std::to_string((1 + i % 3) * 400 * MiB) +
                       (i % 3 == 0 ? " cpu: 'host'" : ""));
  join_node(4, old_host);
  const auto plan = f.ask(from_text<pb::Query>("cluster_plan { drain: 1 }")).forecast();
  ASSERT_EQ(plan.vms_size(), 7);
  drain();
  finish_all_migrations();
  for (const auto& outcome : plan.vms()) {
    const auto vm = f.vm(outcome.name());
    EXPECT_EQ(vm.node(), outcome.to()) << outcome.name();
    EXPECT_EQ(vm.has_moved(), outcome.live()) << outcome.name();
    EXPECT_EQ(outcome.note(), vm.spec().cpu().empty() ? "" : "it uses the host's CPU model");
  }
}

TEST_F(a_drained_node, gets_its_vms_back_even_after_a_reboot) {
  create_running("low", 1, "priority: 1");
  create_running("high", 1, "priority: 900");
  create_running("deleted", 1);
  create_running("other", 2);
  drain();
  finish_all_migrations();
  f.delete_now("deleted");
  f.node_down(1);
  const auto id = bring_back();
  EXPECT_EQ(task(id).what(), "bring VMs back to node 1");
  EXPECT_THAT(task(id).waiting(), ::testing::Contains("node 1 is down"));
  EXPECT_THAT(tick(), IsEmpty());
  join_node(1);
  ASSERT_THAT(tick(), ElementsAre("high", "low"));
  EXPECT_EQ(f.vm("high").move().part_of(), id);
  for (const auto* name : {"high", "low"}) hand_over(name);
  report_arrival("high");
  EXPECT_THAT(task(id).waiting(), ElementsAre("low is not yet running on node 1"));
  report_arrival("low");
  EXPECT_EQ(last_event_of(id), "bring VMs back to node 1 is done");
  EXPECT_EQ(f.vm("other").node(), 2U);
  EXPECT_THAT(f.node(1).drained(), IsEmpty());
}

TEST_F(a_drained_node, reports_vms_that_cannot_return_and_does_not_retry_them) {
  create_running("wide", 1, "vcpus: 5");
  create_running("narrow", 1);
  drain();
  finish_all_migrations();
  run_text("node_drain { node: 1 }");
  create_running("newcomer", 1, "vcpus: 4");
  const auto id = bring_back();
  finish_all_migrations();
  EXPECT_EQ(f.vm("narrow").node(), 1U);
  EXPECT_EQ(last_event_of(id), "bring VMs back to node 1 has failed: wide does not fit on node 1");
  run_text("vm_set { name: 'wide' spec { priority: 7 } }");
  f.delete_now("newcomer");
  auto gone = f.vm_report_for("newcomer", pb::PHASE_DELETING);
  gone.set_gone(true);
  f.report(1, gone);
  EXPECT_THAT(tick(), IsEmpty());
  bring_back();
  EXPECT_THAT(tick(), ElementsAre("wide"));
}

TEST_F(a_drained_node, stops_returning_vms_after_one_has_failed_for_good) {
  create_running("web", 1, "cpu: 'host' priority: 900");
  create_running("db", 1);
  drain();
  finish_all_migrations();
  const auto id = bring_back();
  ASSERT_THAT(tick(), ElementsAre("web", "db"));
  hand_over("web");
  auto last = f.vm_report_for("web", pb::PHASE_FAILED);
  last.set_gave_up(true);
  f.report(1, last);
  EXPECT_EQ(last_event_of(id), "bring VMs back to node 1 has failed: web has failed on node 1");
  EXPECT_EQ(f.vm("db").move_to(), 0U);
  EXPECT_THAT(tick(), IsEmpty());
  bring_back();
  EXPECT_TRUE(f.node(1).returning()) << "a repeated request implies that the node was repaired";
}

TEST_F(a_drained_node, leaves_vms_where_they_are_when_their_return_is_cancelled) {
  create_running("web", 1);
  drain();
  finish_all_migrations();
  const auto id = bring_back();
  tick();
  run_text("task_cancel: " + std::to_string(id));
  EXPECT_EQ(last_event_of(id), "bring VMs back to node 1 was cancelled");
  EXPECT_EQ(f.vm("web").move_to(), 0U);
  EXPECT_THAT(tick(), IsEmpty());
}

TEST_F(a_drained_node, migrates_only_live_when_its_host_shuts_down) {
  create_running("web", 1);
  create_running("bare", 1, "cpu: 'host'");
  create_running("sleeper", 1, "on_host_stop: HOST_STOP_SUSPEND");
  create_running("pinned", 1, "placement { node: 1 }");
  host_stops(true);
  ASSERT_THAT(tick(), ElementsAre("web"));
  hand_over("web");
  EXPECT_TRUE(can_evacuate(f.sm, node_id{1})) << "the guest has not resumed on the target node yet";
  report_arrival("web");
  EXPECT_FALSE(can_evacuate(f.sm, node_id{1}));
  EXPECT_THAT(tick(), IsEmpty());
  join_node(1);
  EXPECT_EQ(f.node(1).state(), pb::NODE_READY);
  EXPECT_THAT(tick(), IsEmpty());
  bring_back();
  EXPECT_THAT(tick(), ElementsAre("web"));
}

TEST_F(a_drained_node, keeps_the_remaining_vms_when_evacuation_times_out) {
  for (const auto* name : {"a", "b", "c"}) create_running(name, 1);
  host_stops(true);
  ASSERT_THAT(tick(), ElementsAre("a", "b"));
  host_stops(false);
  EXPECT_EQ(f.vm("a").move_to(), 0U);
  EXPECT_THAT(tick(), IsEmpty());
}

TEST_F(a_drained_node, does_not_migrate_to_a_host_that_is_also_shutting_down) {
  create_running("web", 1);
  for (const auto* id : {"2", "3"})
    run_text(std::string{"node_lease { incarnation: 1 lease_seconds: 100 node: "} + id + " }");
  EXPECT_FALSE(can_evacuate(f.sm, node_id{1}));
}

}  // namespace
}  // namespace blixard::state::testing
