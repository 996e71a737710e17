// Tests failure forecasts (`cluster plan` and the failover reserve), and that real failovers match
// them. Also tests spreading VMs across zones and the order in which VMs start.
#include "runtime/state/rules/cluster/forecast.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <random>
#include <string>
#include <vector>

#include "messages/domain/vm_replicas.hpp"
#include "runtime/consensus/controllers/place_command.hpp"
#include "runtime/consensus/controllers/placement_controller.hpp"
#include "runtime/consensus/member/start_order.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/placement/shared_rankings.hpp"
#include "runtime/state/rules/cluster/survey.hpp"
#include "runtime/state/rules/vm/start_after.hpp"
#include "tests/unit/state/helpers.hpp"
#include "tests/unit/state/named_disks.hpp"
#include "tests/unit/tier.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using ::testing::ElementsAre;
using testing::fixture;
using testing::from_text;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::UnorderedElementsAre;

/// A cluster at feature level 2 whose leader places pending VMs only when the test calls lead().
struct planning_cluster : fixture {
  /// Creates one node for each element of `vcpus`. `zones` has one letter per node, which is the
  /// node's zone.
  explicit planning_cluster(const std::vector<std::uint64_t>& vcpus,
                            const std::string& zones = {}) {
    for (std::size_t i = 0; i < vcpus.size(); ++i)
      join(i + 1, vcpus[i], zones.empty() ? "" : zones.substr(i, 1));
    EXPECT_EQ(code_of(run_text("cluster_level { level: 2 }")), errc::ok);
  }
  void join(std::uint64_t id, std::uint64_t vcpus, const std::string& zone = {},
            std::uint64_t incarnation = 1) {
    auto n = node_of(id, vcpus, 1024 * testing::GiB);
    n.set_level(limits::level);
    n.set_incarnation(incarnation);
    if (!zone.empty()) *n.add_labels() = from_text<pb::Label>("key: 'zone' value: '" + zone + "'");
    EXPECT_EQ(code_of(register_node(n)), errc::ok);
  }
  pb::Answer run_text(const std::string& command) { return run(from_text<pb::Command>(command)); }
  pb::Answer try_create(const std::string& name, const std::string& spec, std::uint64_t node = 0) {
    return create(from_text<pb::VmSpec>("name: '" + name + "' " + spec), node);
  }
  void must_create(const std::string& name, const std::string& spec, std::uint64_t node = 0) {
    const auto a = try_create(name, spec, node);
    ASSERT_EQ(a.message(), "") << name;
  }
  /// Reports the VM as running and brings all replicas of its disk in sync.
  void run_in_sync(const std::string& name) {
    const auto change = [&](pb::CopiesChange::What what, std::uint64_t copy) {
      const auto now = vm(name);
      pb::Command c;
      auto& to = *c.mutable_copies_change();
      to.set_vm(now.id());
      to.set_node(now.node());
      to.set_generation(now.copies_generation());
      to.set_what(what);
      to.set_copy(copy);
      EXPECT_EQ(run(c).message(), "") << name;
    };
    const auto before = vm(name);
    if (is_replicated(before)) change(pb::CopiesChange::OPEN, 0);
    observe(name, pb::PHASE_RUNNING);
    if (!is_replicated(before)) return;
    const auto opened = vm(name);
    for (const auto& copy : opened.disks(0).copies()) {
      if (is_in_sync(copy)) continue;
      change(pb::CopiesChange::REWRITE, copy.node());
      change(pb::CopiesChange::IN_SYNC, copy.node());
    }
  }
  /// Runs the leader's placement controller for a few ticks. All placements of a tick are planned
  /// before any of them is applied.
  void lead() {
    consensus::placement_controller controller;
    for (int tick = 0; tick < 4; ++tick) {
      const auto due = controller.due(sm, clock_ms, 1);
      for (const auto& c : consensus::place_commands(*sm.inventory(), due)) apply(c);
    }
  }
  [[nodiscard]] pb::Answer what_if(const std::string& scenario) const {
    return ask(from_text<pb::Query>("cluster_plan { " + scenario + " }"));
  }
  [[nodiscard]] pb::Reserve reserve(const node_observer& observer = {},
                                    const permissions& caller = {}) const {
    survey all{sm.for_hosts(), sm.applied_index()};
    while (all.proceed()) {
    }
    return all.shown(sm.for_hosts(), observer, caller);
  }
};

/// Formats each VM's outcome as a line such as "web STARTS 3", in the order of the forecast.
std::vector<std::string> forecast_lines(const pb::Forecast& f) {
  std::vector<std::string> out;
  for (const auto& vm : f.vms())
    out.push_back(vm.name() + " " + pb::Fate::What_Name(vm.what()) +
                  (vm.to() == 0 ? "" : " " + std::to_string(vm.to())));
  return out;
}
std::vector<std::string> forecast_lines(const pb::Answer& a) {
  EXPECT_EQ(a.message(), "");
  return forecast_lines(a.forecast());
}

const std::string a_disk = "disk_bytes: 1048576 ";

// ---------------------------------------------------------------- failures

TEST(node_failure, gives_free_capacity_to_the_highest_priority_and_evicts_no_vm) {
  planning_cluster c{{8, 8}};
  c.must_create("lodger", "vcpus: 4 priority: 0", 1);
  c.must_create("low", "vcpus: 3 priority: 100", 2);
  c.must_create("high", "vcpus: 3 priority: 900", 2);
  c.must_create("small", "vcpus: 1 priority: 50", 2);
  const auto digest = c.sm.digest();
  const auto plan = c.what_if("fail: 2");
  EXPECT_THAT(forecast_lines(plan), ElementsAre("low NO_ROOM", "high STARTS 1", "small STARTS 1"));
  EXPECT_THAT(plan.forecast().vms(0).note(), HasSubstr("node 1"));
  EXPECT_THAT(plan.forecast().counts(), ElementsAre(2, 0, 1, 0, 0, 0, 0, 0));
  EXPECT_EQ(c.sm.digest(), digest);
  c.node_down(2);
  c.lead();
  for (const auto* name : {"lodger", "high", "small"}) EXPECT_EQ(c.vm(name).node(), 1U) << name;
  EXPECT_EQ(c.vm("low").phase(), pb::PHASE_PENDING);
}

TEST(node_failure, reports_vms_that_wait_for_their_disk_or_pinned_node_but_not_stopped_vms) {
  planning_cluster c{{8, 8}};
  c.must_create("alone", a_disk + "copies: 1", 2);
  c.must_create("behind", a_disk, 2);
  c.must_create("copied", a_disk, 2);
  c.must_create("pinned", "placement { node: 2 }");
  c.must_create("off", "", 2);
  c.run_in_sync("copied");
  c.act("off", pb::VM_STOP);
  const auto plan = c.what_if("fail: 2");
  EXPECT_THAT(forecast_lines(plan), ElementsAre("alone WAITS_FOR_DISK", "behind WAITS_FOR_DISK",
                                                "pinned PINNED", "copied STARTS 1"));
  EXPECT_EQ(plan.forecast().vms(0).note(), "no remaining node has an in-sync replica");
  EXPECT_EQ(c.reserve().vms_without_reserve(), 1U)
      << "VMs that are pinned or configured with one replica do not count";
}

TEST(node_failure, vms_of_several_failed_nodes_share_one_priority_queue) {
  planning_cluster c{{4, 4, 4}};
  c.must_create("low", "vcpus: 4 priority: 1", 1);
  c.must_create("high", "vcpus: 4 priority: 2", 2);
  EXPECT_THAT(forecast_lines(c.what_if("fail: 2 fail: 1 fail: 2")),
              ElementsAre("low NO_ROOM", "high STARTS 3"));
}

TEST(node_failure, vms_failing_back_to_their_original_node_do_not_block_each_other) {
  planning_cluster c{{8, 8}};
  for (const auto* name : {"first", "second"}) {
    c.must_create(name, a_disk + "vcpus: 4", 1);
    c.run_in_sync(name);
  }
  c.node_down(1);
  c.lead();
  c.join(1, 8, {}, 2);
  for (const auto* name : {"first", "second"}) c.run_in_sync(name);
  c.must_create("lodger", "vcpus: 4", 1);
  c.node_down(2);
  c.lead();
  EXPECT_EQ(c.vm("first").node(), 1U);
  EXPECT_EQ(c.vm("second").phase(), pb::PHASE_PENDING);
}

TEST(node_failure, priority_also_holds_for_more_vms_than_one_tick_places) {
  constexpr auto many = consensus::placement_controller::per_tick + 10;
  planning_cluster c{{1000, 5}};
  for (std::size_t i = 0; i < many; ++i)
    c.must_create("vm" + std::to_string(i), "priority: " + std::to_string(i), 1);
  c.node_down(1);
  c.lead();
  for (std::size_t i = 0; i < many; ++i)
    EXPECT_EQ(c.vm("vm" + std::to_string(i)).node(), i + 5 >= many ? 2U : 0U) << i;
}

/// Fills a cluster with VMs that have random sizes, priorities, placement rules, disks and ports.
void fill_at_random(planning_cluster& c, std::mt19937& generator, int vms = 30) {
  const auto below = [&](unsigned n) { return generator() % n; };
  for (int i = 0; i < vms; ++i) {
    auto spec = fixture::spec_of("vm" + std::to_string(i));
    spec.set_vcpus(static_cast<std::uint32_t>(1 + below(6)));
    spec.set_priority(static_cast<std::uint32_t>(below(3) * 400));
    auto& placement = *spec.mutable_placement();
    placement.set_strategy(static_cast<pb::Strategy>(below(3)));
    if (below(10) == 0) placement.set_node(1 + below(5));
    if (below(3) == 0) {
      placement.set_anti_affinity_group("group" + std::to_string(below(2)));
      placement.set_soft(below(2) == 0);
      if (below(2) == 0) placement.set_spread("zone");
    }
    if (below(3) == 0) spec.set_disk_bytes(testing::GiB * (1 + below(30)));
    if (below(8) == 0) spec.add_ports()->CopyFrom(from_text<pb::PortForward>("host: 80 guest: 80"));
    if (code_of(c.create(spec)) != errc::ok) continue;
    if (below(6) != 0) c.run_in_sync(spec.name());
    if (below(8) == 0) c.act(spec.name(), pb::VM_STOP);
  }
}

TEST(node_failure, real_failovers_match_the_reserve_and_the_plan) {
  std::size_t waited = 0;
  std::size_t started = 0;
  for (std::uint32_t seed = 1; seed <= 40; ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    std::mt19937 generator{seed};
    planning_cluster c{{16, 24, 20, 28, 16}, "aabbc"};
    fill_at_random(c, generator);
    // The second failure also affects VMs that have already failed over once.
    for (const std::uint64_t node : {1 + seed % 5, 1 + (seed + 1 + seed / 5 % 4) % 5}) {
      std::map<std::string, std::uint64_t> places;
      for (const auto& vm : c.sm.vms_after({}, 100))
        if (vm->desired() == pb::DESIRED_RUNNING) places[vm->spec().name()] = vm->node();
      const auto plan = c.what_if("fail: " + std::to_string(node));
      for (const auto& outcome : plan.forecast().vms())
        if (outcome.to() != 0) places[outcome.name()] = outcome.to();
      started += plan.forecast().counts(pb::Fate::STARTS);
      const auto reserve = c.reserve();
      const auto& predicted = *std::ranges::find(reserve.nodes(), node, &pb::Forecast::node);
      for (const auto& outcome : predicted.vms()) places[outcome.name()] = 0;
      waited += static_cast<std::size_t>(predicted.vms_size());
      c.node_down(node);
      c.lead();
      for (const auto& [name, place] : places) EXPECT_EQ(c.vm(name).node(), place) << name;
    }
  }
  EXPECT_GT(waited, 50U);
  EXPECT_GT(started, 50U);
}

/// Expects that each node's failure has the same outcomes with shared rankings as with scans.
/// Returns the number of VMs that start.
std::size_t compare_with_scans(const planning_cluster& c) {
  const auto nodes = c.sm.inventory();
  std::map<std::uint64_t, std::vector<vm_ptr>> by_node;
  for (const auto& vm : c.sm.vms_after({}, 10'000))
    if (vm->node() != 0) by_node[vm->node()].push_back(vm);
  shared_rankings shared{nodes};
  std::size_t started = 0;
  for (const auto& [node, vms] : by_node) {
    const auto outcomes = [&](shared_rankings* rankings) {
      forecast failure{*nodes, from_text<pb::WhatIf>("fail: " + std::to_string(node)), vms,
                       rankings};
      while (failure.proceed()) {
      }
      std::string out;
      for (const auto& one : failure.take()) {
        out += one.outcome.ShortDebugString() + "\n";
        if (rankings != nullptr && gets_a_node(one.outcome)) ++started;
      }
      return out;
    };
    EXPECT_EQ(outcomes(&shared), outcomes(nullptr)) << "node " << node;
  }
  return started;
}

TEST(node_failure, shared_rankings_give_the_same_outcomes_as_scans) {
  std::size_t started = 0;
  for (std::uint32_t seed = 1; seed <= (is_quick_tier() ? 12U : 400U) && !HasFailure(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    std::mt19937 generator{seed};
    // Some clusters have more nodes than a ranking keeps.
    std::vector<std::uint64_t> vcpus(seed % 12 == 0 ? ranked_max + 20 : 5 + generator() % 20);
    std::string zones;
    for (auto& one : vcpus) {
      one = (1 + generator() % 4) * (1 + seed % 3) * 8;  // a third of the clusters are about full
      zones += static_cast<char>('a' + generator() % 3);
    }
    planning_cluster c{vcpus, zones};
    if (seed % 2 == 0) c.run_text("cluster_level { level: " + std::to_string(limits::level) + " }");
    fill_at_random(c, generator, 100);
    started += compare_with_scans(c);
    c.node_down(1 + seed % 5);
    c.lead();
    started += compare_with_scans(c);
  }
  EXPECT_GT(started, 500U);
}

TEST(node_failure, vms_of_more_shapes_than_are_shared_are_placed_in_the_same_way) {
  planning_cluster c{std::vector<std::uint64_t>(24, 64)};
  const auto vms = shared_rankings::shapes_max + 50;
  for (std::size_t i = 0; i < vms; ++i)
    c.must_create("vm" + std::to_string(i), "memory_bytes: " + std::to_string((64 + i) << 20U));
  EXPECT_EQ(compare_with_scans(c), vms);
}

// ---------------------------------------------------------------- drains, new nodes

TEST(drain_plan, migrates_what_it_can_and_explains_why_the_rest_stays) {
  planning_cluster c{{4, 16}};
  c.must_create("wide", "vcpus: 5", 2);
  c.must_create("pinned", "placement { node: 2 }");
  c.must_create("db", a_disk, 2);
  c.run_in_sync("db");
  const auto plan = c.what_if("drain: 2");
  EXPECT_THAT(forecast_lines(plan),
              ElementsAre("wide STAYS", "pinned STAYS", "db COPY_STAYS", "db MOVES 1"));
  EXPECT_EQ(plan.forecast().vms(1).note(), "it is pinned to node 2");
  EXPECT_EQ(plan.forecast().vms(2).note(), "no other node can hold a replica");
}

TEST(cluster_plan_query, applies_additions_then_drains_then_failures) {
  planning_cluster c{{4, 8}};
  c.must_create("db", a_disk + "vcpus: 2", 1);
  c.must_create("wide", "vcpus: 5", 2);
  c.run_in_sync("db");
  EXPECT_THAT(forecast_lines(c.what_if("drain: 2")), ElementsAre("wide STAYS", "db COPY_STAYS"));
  // `db` starts from the replica that the drain created on the new node.
  EXPECT_THAT(
      forecast_lines(c.what_if("fail: 1 drain: 2 add { vcpus: 8 memory_bytes: 8589934592 }")),
      ElementsAre("db STARTS 3", "wide MOVES 3"));
}

TEST(cluster_plan_query, starts_no_vm_on_a_node_that_was_drained_and_switched_off) {
  planning_cluster c{{4, 4}};
  c.must_create("db", a_disk, 1);
  c.run_in_sync("db");
  EXPECT_THAT(forecast_lines(c.what_if("fail: 1")), ElementsAre("db STARTS 2"));
  EXPECT_THAT(forecast_lines(c.what_if("drain: 2 fail: 1")),
              ElementsAre("db WAITS_FOR_DISK", "db COPY_STAYS"));
}

TEST(added_node, receives_pending_vms_and_has_the_given_labels) {
  planning_cluster c{{4, 4}, "ab"};
  c.must_create("picky", "placement { constraints { key: 'zone' value: 'b' } }");
  c.node_down(2);
  c.lead();
  const std::string node = "add { vcpus: 4 memory_bytes: 1073741824 ";
  EXPECT_THAT(forecast_lines(c.what_if("fail: 1")), IsEmpty())
      << "the VM is pending with or without this failure";
  EXPECT_THAT(forecast_lines(c.what_if(node + "}")), ElementsAre("picky NO_ROOM"));
  const auto plan = c.what_if(node + "} " + node + "labels { key: 'zone' value: 'b' } }");
  EXPECT_THAT(forecast_lines(plan), ElementsAre("picky STARTS 4"));
  EXPECT_THAT(plan.forecast().added(), ElementsAre(3, 4));
}

TEST(cluster_plan_query, an_invalid_scenario_is_rejected) {
  planning_cluster c{{4}};
  EXPECT_EQ(c.what_if("fail: 9").message(), "there is no node 9");
  EXPECT_EQ(code_of(c.what_if("drain: 0")), errc::not_found);
  EXPECT_EQ(code_of(c.what_if("add { vcpus: 1 }")), errc::invalid_argument);
  EXPECT_EQ(code_of(c.what_if("add { vcpus: 1 memory_bytes: 18446744073709551615 }")),
            errc::invalid_argument);
  std::string many;
  for (int i = 0; i < what_if_max_nodes; ++i) many += "fail: 1 ";
  EXPECT_EQ(code_of(c.what_if(many)), errc::ok);
  EXPECT_EQ(code_of(c.what_if(many + "drain: 1")), errc::too_large);
}

TEST(cluster_plan_query, is_computed_in_steps_from_the_state_at_its_start) {
  planning_cluster c{{1000, 1000}};
  for (int i = 0; i < 300; ++i) c.must_create("vm" + std::to_string(i), "", 1);
  const auto plan = c.sm.list(from_text<pb::Query>("cluster_plan { fail: 1 }"));
  c.node_down(2);
  int steps = 0;
  while (plan->proceed()) ++steps;
  EXPECT_GT(steps, 300);
  pb::Answer a;
  ASSERT_TRUE(a.ParseFromString(std::string{plan->take({}).at(0).text()}));
  EXPECT_EQ(a.forecast().counts(pb::Fate::STARTS), 300U);
}

// ---------------------------------------------------------------- the failover reserve

TEST(failover_reserve, reports_for_each_node_how_many_voters_would_be_left) {
  planning_cluster c{{4, 4, 4, 4}};
  const node_observer observer = [](node_id id) {
    return node_observation{.answers = id != node_id{3}, .votes = id != node_id{4}};
  };
  std::vector<std::uint32_t> left;
  const auto reserve = c.reserve(observer);
  for (const auto& node : reserve.nodes()) {
    EXPECT_EQ(node.voters(), 3U);
    left.push_back(node.voters_left());
  }
  EXPECT_THAT(left, ElementsAre(1, 1, 2, 2));
}

TEST(failover_reserve, reserve_and_plan_count_all_vms_but_name_only_those_the_caller_may_see) {
  planning_cluster c{{4}};
  c.must_create("till", "tenant: 'shop'");
  c.must_create("leads", "tenant: 'crm'");
  ASSERT_EQ(c.run_text("access_set { name: 'ann' tenant: 'shop' role: ROLE_VIEWER }").message(),
            "");
  const auto query = from_text<pb::Query>("cluster_plan { fail: 1 } who { name: 'ann' }");
  for (const auto& seen : {c.reserve({}, c.sm.permissions_of(query.who())).nodes(0),
                           pb::Forecast{c.ask(query).forecast()}}) {
    EXPECT_THAT(forecast_lines(seen), ElementsAre("till NO_ROOM"));
    EXPECT_EQ(seen.counts(pb::Fate::NO_ROOM), 2U);
    EXPECT_FALSE(seen.truncated());
  }
}

TEST(failure_forecast, failure_of_the_only_node_suggests_adding_another) {
  planning_cluster c{{4}};
  c.must_create("web", "");
  const auto plan = c.ask(from_text<pb::Query>("cluster_plan { fail: 1 }")).forecast();
  EXPECT_EQ(plan.vms(0).note(), "add a node: no other node can run VMs");
}

using disks_in_a_plan = testing::named_disks;

TEST_F(disks_in_a_plan, lists_unattached_disks_that_would_have_no_available_replica) {
  if (testing::tested_level() < 2) GTEST_SKIP() << "`cluster plan` requires feature level 2";
  create_vm("db", testing::GiB, 'a', 1);
  create_disk("data");
  ASSERT_EQ(attach("data", "db").message(), "");
  run_in_sync("db");
  ASSERT_EQ(act("db", pb::VM_DELETE).message(), "");
  report_gone("db");
  ASSERT_EQ(disk("data").copies_size(), 1);
  // never used, so they have no replicas
  for (int i = 0; i < 40; ++i) create_disk("a" + std::to_string(i));
  const auto home = std::to_string(disk("data").copies(0).node());
  const auto other = std::to_string(disk("data").copies(0).node() % 3 + 1);
  const auto lost_by = [&](const std::string& scenario) {
    const auto plan = f.ask(from_text<pb::Query>("cluster_plan { " + scenario + " }")).forecast();
    std::string out;
    for (const auto& one : plan.disks()) out += one.name() + " " + pb::Fate::What_Name(one.what());
    EXPECT_EQ(plan.disk_count(), out.empty() ? 0U : 1U);
    return out;
  };
  EXPECT_EQ(lost_by("fail: " + home), "data WAITS_FOR_DISK");
  EXPECT_EQ(lost_by("fail: " + other), "");
  EXPECT_EQ(lost_by("drain: " + home), "");
  EXPECT_EQ(lost_by("drain: [1, 2, 3]"), "data STAYS");
}

TEST(failover_reserve, truncates_its_list_of_vms_and_detects_when_it_is_stale) {
  planning_cluster c{{100}};
  for (int i = 0; i <= survey::named_max_per_node; ++i) c.must_create("vm" + std::to_string(i), "");
  survey all{c.sm.for_hosts(), c.sm.applied_index()};
  while (all.proceed()) {
  }
  c.put("key", "value");
  const auto reserve = all.shown(c.sm.for_hosts(), {}, {});
  EXPECT_TRUE(reserve.current());
  EXPECT_EQ(reserve.nodes(0).vms_size(), survey::named_max_per_node);
  EXPECT_TRUE(reserve.nodes(0).truncated());
  c.run_text("vm_set { name: 'vm0' spec { priority: 1 } }");
  EXPECT_FALSE(all.is_current_for(c.sm.for_hosts()));
}

// ---------------------------------------------------------------- zones

const std::string spread = "placement { anti_affinity_group: 'web' spread: 'zone' }";

TEST(zone_spread, fills_zones_in_turn_regardless_of_free_capacity) {
  planning_cluster c{{64, 64, 64, 2, 2}, "aaabc"};
  std::vector<std::uint64_t> nodes;
  for (const auto* name : {"one", "two", "three", "four"}) {
    c.must_create(name, spread);
    nodes.push_back(c.vm(name).node());
  }
  EXPECT_THAT(nodes, ElementsAre(1, 4, 5, 2));
}

TEST(zone_spread, is_spread_even_if_all_vms_were_planned_from_the_same_state) {
  planning_cluster c{{64, 64, 2}, "aab"};
  auto create = fixture::create_command(from_text<pb::VmSpec>(spread));
  auto spec = create.vm_create().spec();
  fill_defaults(spec);
  *create.mutable_vm_create()->mutable_decision() =
      plan(*c.sm.inventory(), spec, {.listed_max = 2});
  for (const auto* name : {"one", "two"}) {
    create.mutable_vm_create()->mutable_spec()->set_name(name);
    c.run(create);
  }
  EXPECT_EQ(c.vm("two").node(), 3U);
}

TEST(zone_spread, a_vm_fails_over_within_its_zone_and_vm_explain_shows_the_zones) {
  planning_cluster c{{64, 64, 4, 2}, "aabb"};
  c.must_create("one", spread);
  c.must_create("two", spread);
  EXPECT_THAT(forecast_lines(c.what_if("fail: 3")), ElementsAre("two STARTS 4"));
  auto why = c.ask(from_text<pb::Query>("vm_explain { name: 'two' }")).decision();
  explain_zones(*c.sm.inventory(), c.vm("two"), why);
  std::vector<std::string> zones;
  for (const auto& n : why.candidates()) zones.push_back(n.zone() + std::to_string(n.zone_vms()));
  EXPECT_THAT(zones, ElementsAre("b0", "b0", "a1"));
}

TEST(zone_spread, shares_a_zone_rather_than_a_node) {
  planning_cluster c{{8, 8, 8, 8, 8}, "aaaab"};
  const std::string soft = "placement { anti_affinity_group: 'web' soft: true spread: 'zone' }";
  std::vector<std::uint64_t> nodes;
  for (const auto* name : {"one", "two", "three", "four", "five"}) {
    c.must_create(name, soft);
    nodes.push_back(c.vm(name).node());
  }
  EXPECT_THAT(nodes, UnorderedElementsAre(1, 2, 3, 4, 5));
  EXPECT_EQ(code_of(c.try_create("lone", "placement { spread: 'zone' }")), errc::invalid_argument);
}

// ---------------------------------------------------------------- start order

TEST(start_dependencies, a_missing_vm_or_a_cycle_is_rejected) {
  planning_cluster c{{8}};
  EXPECT_EQ(c.try_create("web", "after: 'db'").message(),
            "there is no VM 'db' that 'web' could start after");
  EXPECT_EQ(c.try_create("db", "after: 'db'").message(),
            "VM 'db' would wait for itself: db after db");
  c.must_create("db", "");
  EXPECT_EQ(code_of(c.try_create("web", "tenant: 'shop' after: 'db'")), errc::not_found);
  c.must_create("app", "after: 'db'");
  c.must_create("web", "after: 'app'");
  EXPECT_EQ(c.run_text("vm_set { name: 'db' spec { after: 'web' } fields: 25 }").message(),
            "VM 'db' would wait for itself: db after web after app after db");
  EXPECT_THAT(
      c.run_text("vm_set { name: 'web' spec { after: 'db' } fields: 25 }").vm().spec().after(),
      ElementsAre("db"));
  EXPECT_THAT(c.run_text("vm_set { name: 'web' spec { priority: 1 } }").vm().spec().after(),
              ElementsAre("db"));
  EXPECT_THAT(c.run_text("vm_set { name: 'web' fields: 25 }").vm().spec().after(), IsEmpty());
}

TEST(start_dependencies, limits_the_depth_and_number_of_dependencies) {
  planning_cluster c{{8}};
  const std::string stopped = "desired: DESIRED_STOPPED ";
  const auto after = [](std::size_t n) { return "after: 'vm" + std::to_string(n) + "' "; };
  c.must_create("vm0", stopped);
  for (std::size_t n = 1; n <= after_max_vms; ++n)
    c.must_create("vm" + std::to_string(n), stopped + after(n - 1));
  EXPECT_THAT(c.try_create("last", after(after_max_vms)).message(), HasSubstr("more than 1000"));
  std::string names;
  for (std::size_t n = 0; n < after_max_names; ++n) names += after(n);
  EXPECT_THAT(c.try_create("wide", names + after(99)).message(), HasSubstr("at most 16 VMs"));
  c.must_create("wide", names);
}

TEST(start_dependencies, vms_can_be_restored_from_a_backup_in_any_order) {
  planning_cluster c{{8}};
  const auto a =
      c.run_text("vm_create { spec { name: 'web' after: 'db' after: 'web' } restored {} }");
  EXPECT_THAT(a.vm().spec().after(), ElementsAre("db"));
}

/// The VM `web` on node 1 is configured to start after the VM `db` on node 2.
struct start_ordering : ::testing::Test {
  planning_cluster c{{8, 8}};
  consensus::start_order order{node_id{1}};

  start_ordering() {
    c.must_create("db", "placement { node: 2 }");
    c.must_create("web", "after: 'db'", 1);
  }
  std::string initially_waits_for() { return order.begin(c.sm).at(0)->waits_for(); }
  /// Processes a change of VM `id` (0 means no change). Returns the name of the VM that the
  /// supervisor must wait for before starting `web`, or "-" if the supervisor receives no update
  /// for `web`.
  std::string on_updates_of(std::uint64_t id) {
    std::vector<vm_id> changed;
    if (id != 0) changed.emplace_back(id);
    order.on_state_changed(c.sm, changed);
    const auto web = c.sm.vm("default", "web");
    const bool is_updated = std::ranges::find(changed, vm_id{web->id()}) != changed.end();
    return is_updated ? order.with_waits_for(web)->waits_for() : "-";
  }
  std::string when_db_is(pb::Phase phase) {
    c.observe("db", phase);
    return on_updates_of(c.vm("db").id());
  }
};

TEST_F(start_ordering, holds_a_vm_back_while_its_dependency_is_starting) {
  EXPECT_EQ(initially_waits_for(), "db");
  EXPECT_EQ(when_db_is(pb::PHASE_STARTING), "-");
  EXPECT_EQ(when_db_is(pb::PHASE_RUNNING), "");
  EXPECT_EQ(when_db_is(pb::PHASE_STARTING), "db");
  EXPECT_EQ(when_db_is(pb::PHASE_FAILED), "");
  EXPECT_EQ(c.vm("web").waits_for(), "") << "the wait is not stored in the replicated state";
}

TEST_F(start_ordering, releases_a_vm_if_its_dependency_cannot_be_placed_or_is_deleted) {
  const auto db = c.vm("db").id();
  c.node_down(2);
  EXPECT_EQ(initially_waits_for(), "db");
  c.lead();
  EXPECT_EQ(on_updates_of(db), "-") << "its host may be the last to be powered on";
  for (std::uint64_t i = 1; i < 300 * consensus::start_order::ticks_per_second; ++i)
    (void)order.tick();
  EXPECT_TRUE(order.tick());
  EXPECT_EQ(on_updates_of(0), "");
  c.join(2, 8, {}, 2);
  c.lead();
  EXPECT_EQ(on_updates_of(db), "db");
  c.node_down(2, 2);
  c.act("db", pb::VM_DELETE);
  EXPECT_EQ(on_updates_of(db), "");
}

TEST_F(start_ordering, releases_a_vm_if_its_dependency_is_stopped) {
  EXPECT_EQ(initially_waits_for(), "db");
  c.act("db", pb::VM_STOP);
  EXPECT_EQ(on_updates_of(c.vm("db").id()), "");
}

TEST_F(start_ordering, after_a_power_cut_waits_for_a_new_report_that_the_dependency_is_running) {
  for (const auto* name : {"db", "web"}) c.run_in_sync(name);
  EXPECT_EQ(initially_waits_for(), "db");
  EXPECT_EQ(on_updates_of(c.vm("db").id()), "-")
      << "this update is not a new report from the dependency's node";
  EXPECT_EQ(when_db_is(pb::PHASE_STARTING), "-");
  EXPECT_EQ(when_db_is(pb::PHASE_RUNNING), "");
}

TEST_F(start_ordering, after_a_power_cut_a_changed_setting_is_no_report) {
  for (const auto* name : {"db", "web"}) c.run_in_sync(name);
  EXPECT_EQ(initially_waits_for(), "db");
  ASSERT_EQ(c.run_text("vm_set { name: 'db' spec { priority: 7 } fields: " +
                       std::to_string(pb::VmSpec::kPriorityFieldNumber) + " }")
                .message(),
            "");
  EXPECT_EQ(on_updates_of(c.vm("db").id()), "-");
}

TEST_F(start_ordering, after_a_power_cut_waits_for_a_dependency_that_was_stalled) {
  for (const auto* name : {"db", "web"}) c.run_in_sync(name);
  auto stalled = c.vm_report_for("db", pb::PHASE_PAUSED);
  stalled.mutable_why()->set_code(pb::Why::SAID);
  stalled.mutable_why()->set_said("its drive is full");
  ASSERT_EQ(c.report(2, stalled).message(), "");
  EXPECT_EQ(initially_waits_for(), "db");
  EXPECT_EQ(when_db_is(pb::PHASE_STARTING), "-");
  EXPECT_EQ(when_db_is(pb::PHASE_RUNNING), "");
}

TEST_F(start_ordering, trusts_the_state_once_a_dead_node_would_have_been_marked_down) {
  for (const auto* name : {"db", "web"}) c.run_in_sync(name);
  EXPECT_EQ(initially_waits_for(), "db");
  std::uint64_t ticks = 1;
  while (!order.tick()) ASSERT_LT(++ticks, 1000U);
  EXPECT_EQ(ticks, (8 + 4) * consensus::start_order::ticks_per_second);
  EXPECT_EQ(on_updates_of(0), "");
}

TEST_F(start_ordering, a_booting_node_starts_the_highest_priority_first) {
  c.must_create("vital", "priority: 900", 1);
  EXPECT_EQ(order.begin(c.sm).at(0)->spec().name(), "vital");
}

}  // namespace
}  // namespace blixard::state
