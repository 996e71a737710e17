// Tests VM placement: which nodes are feasible, how they are scored, and the reasons and suggested
// fixes in a refusal.
#include "runtime/state/placement/placement.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <set>

#include "runtime/state/core/reasons.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using ::testing::AllOf;
using ::testing::ElementsAre;
using testing::fixture;
using testing::GiB;
using ::testing::HasSubstr;
using testing::MiB;

struct used {
  std::uint64_t vcpus = 0;
  std::uint64_t memory = 0;
};

/// A hand-built inventory.
struct world {
  inventory in;

  pb::Node& node(std::uint64_t id, used u = {}) {
    auto info = std::make_shared<pb::Node>(fixture::node_of(id));
    info->set_state(pb::NODE_READY);
    node_usage n;
    n.id = node_id{id};
    n.capacity = from_proto(info->capacity());
    n.allocated = {u.vcpus, u.memory, 0};
    n.info = info;
    in.nodes.put(n);
    return *info;
  }
  void group(std::string name, std::uint64_t node, std::uint32_t vms) {
    in.groups.put({group_name("default", name), node_id{node}, vms});
  }
};

pb::VmSpec sized_spec(std::uint32_t vcpus = 1, std::uint64_t memory = GiB) {
  auto s = fixture::spec_of("web");
  s.set_vcpus(vcpus);
  s.set_memory_bytes(memory);
  fill_defaults(s);
  return s;
}

pb::VmSpec with(pb::Strategy strategy, std::uint32_t vcpus = 1) {
  auto s = sized_spec(vcpus);
  s.mutable_placement()->set_strategy(strategy);
  return s;
}

std::vector<std::uint64_t> ranked_nodes(const pb::Decision& d) {
  std::vector<std::uint64_t> out;
  for (const auto& c : d.candidates()) out.push_back(c.node());
  return out;
}

/// Plans a placement and adds the text that feature levels 0 and 1 store in the decision.
pb::Decision planned(const inventory& in, const pb::VmSpec& spec,
                     const plan_options& options = {}) {
  return decision_at_level(plan(in, spec, options), in.level);
}

std::string reasons(const pb::Decision& d, std::uint64_t node) {
  std::string out;
  for (const auto& r : d.rejected()) {
    if (r.node() != node) continue;
    for (const auto& text : r.reasons()) out += (out.empty() ? "" : "; ") + text;
  }
  return out;
}

// ---------------------------------------------------------------- strategies

TEST(plan, most_available_prefers_the_emptiest_node) {
  world w;
  w.node(1, {4, 4 * GiB});
  w.node(2, {0, 0});
  w.node(3, {2, 2 * GiB});
  const auto d = planned(w.in, with(pb::STRATEGY_MOST_AVAILABLE));
  EXPECT_EQ(d.node(), 2);
  EXPECT_THAT(ranked_nodes(d), ElementsAre(2, 3, 1));
  EXPECT_GT(d.candidates(0).score(), d.candidates(1).score());
  // 7/8 of the vcpus, 7/8 of the memory and all of the disk stay free.
  EXPECT_NEAR(d.candidates(0).score(), (0.875 + 0.875 + 1) / 3, 1e-5);
  EXPECT_TRUE(d.fix().empty());
}

TEST(plan, least_available_fills_the_fullest_node_that_fits) {
  world w;
  w.node(1, {4, 4 * GiB});
  w.node(2, {0, 0});
  w.node(3, {8, 0});  // full
  const auto d = planned(w.in, with(pb::STRATEGY_LEAST_AVAILABLE));
  EXPECT_THAT(ranked_nodes(d), ElementsAre(1, 2));
  EXPECT_NEAR(d.candidates(0).score(), 5.0 / 8, 1e-5) << "the dominant share after placement";
}

TEST(plan, least_available_counts_the_scarcest_resource) {
  world w;
  w.node(1, {0, 6 * GiB});  // memory dominates: 7/8
  w.node(2, {5, 0});        // vcpus dominate: 6/8
  EXPECT_EQ(planned(w.in, with(pb::STRATEGY_LEAST_AVAILABLE)).node(), 1);
}

TEST(plan, round_robin_cycles_by_id_and_skips_nodes_that_do_not_fit) {
  fixture f;
  for (std::uint64_t id : {1, 2, 3, 4}) f.register_node(id);
  f.cordon(3);
  std::vector<std::uint64_t> turns;
  for (int i = 0; i < 5; ++i) {
    auto s = with(pb::STRATEGY_ROUND_ROBIN);
    s.set_name("vm" + std::to_string(i));
    turns.push_back(f.create(s).vm().node());
  }
  EXPECT_THAT(turns, ElementsAre(1, 2, 4, 1, 2));
}

TEST(plan, manual_uses_only_the_named_node) {
  world w;
  w.node(1);
  w.node(2, {8, 0});
  auto s = with(pb::STRATEGY_MANUAL);
  s.mutable_placement()->set_node(1);
  EXPECT_EQ(planned(w.in, s).node(), 1);
  s.mutable_placement()->set_node(2);
  const auto d = planned(w.in, s);
  EXPECT_EQ(d.node(), 0);
  EXPECT_EQ(reasons(d, 1), "the VM is pinned to node 2");
  EXPECT_EQ(reasons(d, 2), "needs 1 vcpu, 0 of 8 vcpus free");
  s.mutable_placement()->set_node(0);
  EXPECT_EQ(reasons(planned(w.in, s), 1), "manual placement names no node");
}

TEST(plan, ties_are_broken_by_id_or_by_the_seed) {
  world w;
  for (std::uint64_t id = 1; id <= 16; ++id) w.node(id);
  EXPECT_EQ(planned(w.in, sized_spec()).node(), 1);
  std::set<std::uint64_t> chosen;
  for (std::uint64_t seed = 1; seed <= 50; ++seed) {
    plan_options o;
    o.seed = seed;
    const auto d = planned(w.in, sized_spec(), o);
    EXPECT_EQ(d.node(), planned(w.in, sized_spec(), o).node()) << "the same seed, the same node";
    chosen.insert(d.node());
  }
  EXPECT_GT(chosen.size(), 5);
}

// ---------------------------------------------------------------- feasibility and reasons

TEST(plan, lists_every_reason_for_rejecting_a_node_with_numbers) {
  world w;
  auto& n = w.node(1, {7, 7 * GiB + 512 * MiB});
  n.clear_backends();
  n.add_backends(pb::BACKEND_PROCESS);
  n.set_state(pb::NODE_CORDONED);
  auto s = sized_spec(2, 2 * GiB);
  s.set_disk_bytes(200 * GiB);
  s.set_backend(pb::BACKEND_QEMU);
  auto* zone = s.mutable_placement()->add_constraints();
  zone->set_key("zone");
  zone->set_value("eu");
  const auto d = planned(w.in, s);
  EXPECT_EQ(d.node(), 0);
  ASSERT_EQ(d.rejected_size(), 1);
  EXPECT_THAT(
      d.rejected(0).reasons(),
      ElementsAre("is cordoned", "needs backend qemu, the node has process",
                  "needs label zone=eu, the node has no zone", "needs 2 vcpus, 1 of 8 vcpus free",
                  "needs 2 GiB memory, 512 MiB of 8 GiB free",
                  "needs 200 GiB disk, 100 GiB of 100 GiB free"));
}

TEST(plan, uses_ready_nodes_only) {
  const std::pair<pb::NodeState, const char*> rows[] = {
      {pb::NODE_JOINING, "is joining and has not registered yet"},
      {pb::NODE_CORDONED, "is cordoned"},
      {pb::NODE_DRAINING, "is draining"},
      {pb::NODE_DOWN, "is down: its lease expired"},
      {pb::NODE_DISK_FULL, "has a full disk"},
  };
  for (const auto& [state, expected] : rows) {
    world w;
    w.node(1).set_state(state);
    EXPECT_EQ(reasons(planned(w.in, sized_spec()), 1), expected);
    EXPECT_FALSE(fits(w.in, sized_spec(), node_id{1}));
  }
  world w;
  auto& leaving = w.node(1);
  leaving.set_state(pb::NODE_DRAINING);
  leaving.set_removed(true);
  EXPECT_EQ(reasons(planned(w.in, sized_spec()), 1),
            "is leaving: it was removed, and may run VMs until its lease has ended (about 8 s)");
  w.node(1).set_state(pb::NODE_LEFT);
  EXPECT_EQ(planned(w.in, sized_spec()).rejected_size(), 0) << "a node that has left is not listed";
  EXPECT_FALSE(fits(w.in, sized_spec(), node_id{1}));
}

TEST(plan, an_unregistered_node_is_rejected_with_a_single_reason) {
  world w;
  pb::Node info;
  info.set_id(1);
  node_usage n;
  n.id = node_id{1};
  n.info = std::make_shared<const pb::Node>(info);
  w.in.nodes.put(n);
  EXPECT_EQ(reasons(planned(w.in, sized_spec()), 1), "is joining and has not registered yet");
}

TEST(plan, label_constraints_require_or_forbid) {
  struct {
    const char* what;
    const char* value;
    bool exists;
    bool negate;
    std::vector<std::uint64_t> fit;
  } const rows[] = {
      {"zone=eu", "eu", false, false, {1}},
      {"zone is set", "", true, false, {1, 2}},
      {"not zone=eu", "eu", false, true, {2, 3}},
      {"zone is not set", "", true, true, {3}},
  };
  for (const auto& row : rows) {
    world w;
    auto* eu = w.node(1).add_labels();
    eu->set_key("zone");
    eu->set_value("eu");
    auto* us = w.node(2).add_labels();
    us->set_key("zone");
    us->set_value("us");
    w.node(3);
    auto s = sized_spec();
    auto* c = s.mutable_placement()->add_constraints();
    c->set_key("zone");
    c->set_value(row.value);
    c->set_exists(row.exists);
    c->set_negate(row.negate);
    EXPECT_EQ(ranked_nodes(planned(w.in, s)), row.fit) << row.what;
  }
}

TEST(plan, any_backend_is_accepted_if_the_spec_names_none) {
  world w;
  w.node(1).clear_backends();
  auto& n = w.node(2);
  n.clear_backends();
  n.add_backends(pb::BACKEND_PROCESS);
  const auto d = planned(w.in, sized_spec());
  EXPECT_EQ(d.node(), 2);
  EXPECT_EQ(reasons(d, 1), "has no backend that can run VMs");
}

TEST(plan, a_hard_group_is_a_limit_per_node_and_a_soft_one_a_preference) {
  world w;
  w.node(1);
  w.node(2, {4, 4 * GiB});
  w.group("db", 1, 1);
  auto s = sized_spec();
  s.mutable_placement()->set_anti_affinity_group("db");
  auto d = planned(w.in, s);
  EXPECT_THAT(ranked_nodes(d), ElementsAre(2));
  EXPECT_EQ(reasons(d, 1), "anti-affinity group 'db' allows 1 per node, 1 here");
  s.mutable_placement()->set_max_per_node(2);
  EXPECT_THAT(ranked_nodes(planned(w.in, s)), ElementsAre(1, 2));
  s.mutable_placement()->set_max_per_node(0);
  s.mutable_placement()->set_soft(true);
  EXPECT_THAT(ranked_nodes(planned(w.in, s)), ElementsAre(2, 1));
  w.group("db", 2, 3);
  EXPECT_THAT(ranked_nodes(planned(w.in, s)), ElementsAre(1, 2))
      << "fewest members of the group first";
  s.set_tenant("other");
  EXPECT_THAT(ranked_nodes(planned(w.in, s)), ElementsAre(1, 2)) << "another tenant's group";
}

TEST(plan, a_node_that_gave_up_on_the_vm_is_the_last_resort) {
  world w;
  w.node(1);
  w.node(2, {7, 7 * GiB});
  const std::vector<std::uint64_t> first{1};
  plan_options o;
  o.avoid = first;
  EXPECT_THAT(ranked_nodes(planned(w.in, sized_spec(), o)), ElementsAre(2, 1));
  w.node(2, {8, 8 * GiB});
  EXPECT_EQ(planned(w.in, sized_spec(), o).node(), 1) << "no other node fits";
}

TEST(plan, if_all_nodes_gave_up_on_the_vm_the_least_recently_tried_is_next) {
  world w;
  w.node(1);
  w.node(2, {1, 1 * GiB});
  w.node(3, {7, 7 * GiB});
  const std::vector<std::uint64_t> all{3, 1, 2};
  EXPECT_THAT(ranked_nodes(planned(w.in, sized_spec(), {.avoid = all})), ElementsAre(3, 1, 2));
}

TEST(plan, counts_all_fitting_nodes_even_if_the_list_is_truncated) {
  world w;
  for (std::uint64_t id = 1; id <= 5; ++id) w.node(id);
  w.node(6, {8, 8 * GiB});
  EXPECT_EQ(planned(w.in, sized_spec(), {.listed_max = 1}).fitting(), 5U);
}

TEST(plan, a_node_that_is_allocated_beyond_its_capacity_has_nothing_free) {
  world w;
  w.node(1, {20, 0});  // as if the node had registered again with less capacity
  EXPECT_EQ(reasons(planned(w.in, sized_spec()), 1), "needs 1 vcpu, 0 of 8 vcpus free");
}

TEST(plan, a_vm_may_use_exactly_the_free_resources_but_no_more) {
  world w;
  w.node(1, {7, 7 * GiB});
  EXPECT_EQ(planned(w.in, sized_spec(1, GiB)).node(), 1);
  EXPECT_EQ(planned(w.in, sized_spec(1, GiB + 1)).node(), 0);
  EXPECT_EQ(planned(w.in, sized_spec(2, GiB)).node(), 0);
}

TEST(plan, fits_agrees_with_the_list_of_candidates) {
  world w;
  w.node(1, {7, 0});
  w.node(2).set_state(pb::NODE_DOWN);
  w.node(3);
  const auto s = sized_spec(2);
  const auto d = planned(w.in, s);
  for (std::uint64_t id = 1; id <= 4; ++id) {
    const bool listed = std::ranges::count(ranked_nodes(d), id) == 1;
    EXPECT_EQ(fits(w.in, s, node_id{id}), listed) << id;
  }
}

TEST(plan, truncating_the_lists_does_not_change_the_choice) {
  world w;
  for (std::uint64_t id = 1; id <= 10; ++id) w.node(id, {id % 2 == 0 ? 8U : 1U, 0});
  plan_options o;
  o.listed_max = o.rejected_max = 2;
  const auto d = planned(w.in, sized_spec(), o);
  EXPECT_EQ(d.candidates_size(), 2);
  EXPECT_EQ(d.rejected_size(), 2);
  EXPECT_EQ(d.node(), planned(w.in, sized_spec()).node());
}

// ---------------------------------------------------------------- the cheapest fix

TEST(fix, suggests_the_cheapest_fix) {
  struct {
    const char* what;
    void (*build)(world&);
    const char* fix;
  } const rows[] = {
      {"no node at all", [](world&) {}, "add a node: none is registered"},
      {"uncordoning is cheaper than freeing memory",
       [](world& w) {
         w.node(1, {0, 7 * GiB});
         w.node(2).set_state(pb::NODE_CORDONED);
       },
       "uncordon node 2"},
      {"the smaller shortage",
       [](world& w) {
         w.node(1, {0, 7 * GiB});
         w.node(2, {0, 6 * GiB + 512 * MiB});
       },
       "free 512 MiB memory on node 2 or ask for at most 1.5 GiB memory"},
      {"nothing free: no point in asking for less",
       [](world& w) {
         w.node(1, {0, 8 * GiB});
       },
       "free 2 GiB memory on node 1"},
      {"a node with one problem is preferred to a node with two",
       [](world& w) {
         w.node(1, {8, 8 * GiB});
         w.node(2, {0, 8 * GiB});
       },
       "free 2 GiB memory on node 2"},
      {"freeing disk space is cheaper than bringing a node back",
       [](world& w) {
         w.node(1).set_state(pb::NODE_DOWN);
         w.node(2).set_state(pb::NODE_DISK_FULL);
       },
       "free space on the disk with the data directory of node 2"},
      {"bringing a node back is the last resort",
       [](world& w) { w.node(1).set_state(pb::NODE_DOWN); }, "bring node 1 back"},
      {"two reasons",
       [](world& w) {
         w.node(1, {8, 0}).set_state(pb::NODE_CORDONED);
       },
       "uncordon node 1, and free 1 vcpu on node 1"},
  };
  for (const auto& row : rows) {
    world w;
    row.build(w);
    EXPECT_EQ(planned(w.in, sized_spec(1, 2 * GiB)).fix(), row.fix) << row.what;
  }
}

TEST(fix, suggests_a_larger_node_if_the_vm_exceeds_every_node) {
  world w;
  w.node(1, {0, 6 * GiB});
  EXPECT_EQ(planned(w.in, sized_spec(1, 16 * GiB)).fix(),
            "add a node with at least 16 GiB memory or ask for at most 2 GiB memory");
}

TEST(plan, a_vm_does_not_conflict_with_its_own_ports) {
  world w;
  w.node(1, {.vcpus = 1, .memory = GiB});  // the VM itself
  w.in.groups.put({port_name(8080), node_id{1}, 1});
  auto s = sized_spec();
  s.add_ports()->set_host(8080);
  EXPECT_EQ(planned(w.in, s).node(), 0);
  EXPECT_EQ(planned(w.in, s, {.resident = node_id{1}}).node(), 1);
  EXPECT_NE(shape_of(s, {}), shape_of(sized_spec(), {})) << "ports are part of the cache key";
}

TEST(fix, covers_groups_labels_backends_and_pins) {
  world w;
  w.node(1);
  w.group("db", 1, 1);
  auto s = sized_spec();
  s.mutable_placement()->set_anti_affinity_group("db");
  EXPECT_EQ(planned(w.in, s).fix(), "allow 2 per node of anti-affinity group 'db' or add a node");
  s = sized_spec();
  s.mutable_placement()->add_constraints()->set_key("zone");
  s.mutable_placement()->mutable_constraints(0)->set_value("eu");
  EXPECT_EQ(planned(w.in, s).fix(), "give node 1 label zone=eu or drop that constraint");
  s = sized_spec();
  s.mutable_placement()->set_node(9);
  EXPECT_EQ(planned(w.in, s).fix(), "pin the VM to a node of the cluster: node 9 is not known");
  w.node(1).clear_backends();
  EXPECT_EQ(planned(w.in, sized_spec()).fix(), "start node 1 with --backend qemu");
}

TEST(fix, suggests_commands_and_flags_from_level_1) {
  world w;
  w.in.level = 1;
  w.node(1).set_state(pb::NODE_CORDONED);
  EXPECT_EQ(planned(w.in, sized_spec()).fix(), "`node uncordon 1`");
  w.node(1);
  auto s = sized_spec();
  s.mutable_placement()->add_constraints()->set_key("zone");
  s.mutable_placement()->mutable_constraints(0)->set_value("eu");
  EXPECT_EQ(planned(w.in, s).fix(), "start node 1 with --label zone=eu or drop that constraint");
  s = sized_spec();
  w.node(2).set_state(pb::NODE_DOWN);
  s.mutable_placement()->set_node(2);
  EXPECT_EQ(planned(w.in, s).fix(), "create it with --node 1 instead of --node 2");
}

TEST(fix, does_not_suggest_changing_the_pin_of_an_existing_vm) {
  world w;
  w.in.level = 1;
  w.node(1);
  w.node(2).set_state(pb::NODE_CORDONED);
  pb::Vm vm;
  *vm.mutable_spec() = sized_spec();
  EXPECT_EQ(describe::fixes_sentence(fixes_where_pinned(w.in, vm, {}), w.in.level), "")
      << "the VM is not pinned";
  vm.mutable_spec()->mutable_placement()->set_node(2);
  vm.mutable_spec()->set_memory_bytes(1000 * GiB);
  EXPECT_THAT(describe::fixes_sentence(fixes_where_pinned(w.in, vm, {}), w.in.level),
              AllOf(HasSubstr("`node uncordon 2`"), HasSubstr("give node 2 at least 1000 GiB")));
}

TEST(plan, a_vm_without_a_boot_source_needs_a_node_with_the_default_guest) {
  world w;
  w.in.level = 1;
  w.node(1).set_guest_missing("/g");
  const auto d = planned(w.in, sized_spec());
  EXPECT_EQ(d.node(), 0);
  EXPECT_EQ(reasons(d, 1), "has no guest in /g, and the VM names nothing else to boot");
  EXPECT_EQ(d.fix(),
            "run `BLIXARD_GUEST_DIR=/g blixard guest` on node 1 or give the VM a --disk-image");
  auto s = sized_spec();
  s.mutable_qemu()->set_disk_image("/images/a");
  EXPECT_EQ(planned(w.in, s).node(), 1);
  s = sized_spec();
  s.mutable_process()->add_argv("true");
  EXPECT_EQ(planned(w.in, s).node(), 1);
  EXPECT_NE(shape_of(s, {}), shape_of(sized_spec(), {}));
  w.node(2);
  EXPECT_EQ(planned(w.in, sized_spec()).node(), 2);
  w.in.level = 0;
  w.node(3).set_guest_missing("/g");
  EXPECT_EQ(planned(w.in, sized_spec()).fitting(), 3U) << "feature level 0 does not have this rule";
}

TEST(fix, never_suggests_another_node_for_a_vm_with_a_disk) {
  world w;
  w.in.level = 1;
  w.node(1, {0, 6 * GiB});
  w.node(2);
  const std::array<std::uint64_t, 1> locations{1};
  EXPECT_EQ(planned(w.in, sized_spec(1, 4 * GiB), {.locations = locations}).fix(),
            "free 2 GiB memory on node 1");
  w.node(1).set_state(pb::NODE_CORDONED);
  EXPECT_EQ(planned(w.in, sized_spec(), {.locations = locations}).node(), 1)
      << "a cordon does not exclude a VM whose disk is already on the node";
}

// ---------------------------------------------------------------- shapes

TEST(shape, is_equal_exactly_for_requests_that_are_placed_alike) {
  const auto base = sized_spec();
  const auto shape = shape_of(base, {});
  auto s = base;
  s.set_name("another");
  s.set_priority(900);
  s.add_labels()->set_key("x");
  s.mutable_restart()->set_max_restarts(9);
  EXPECT_EQ(shape_of(s, {}), shape);
  void (*const changes[])(pb::VmSpec&) = {
      [](pb::VmSpec& v) { v.set_tenant("t"); },
      [](pb::VmSpec& v) { v.set_vcpus(2); },
      [](pb::VmSpec& v) { v.set_memory_bytes(5); },
      [](pb::VmSpec& v) { v.set_disk_bytes(5); },
      [](pb::VmSpec& v) { v.set_backend(pb::BACKEND_QEMU); },
      [](pb::VmSpec& v) { v.mutable_placement()->set_strategy(pb::STRATEGY_ROUND_ROBIN); },
      [](pb::VmSpec& v) { v.mutable_placement()->set_node(2); },
      [](pb::VmSpec& v) { v.mutable_placement()->set_soft(true); },
  };
  for (const auto change : changes) {
    s = base;
    change(s);
    EXPECT_NE(shape_of(s, {}), shape);
  }
  const std::vector<std::uint64_t> one{1};
  const std::vector<std::uint64_t> both{1, 2};
  const std::vector<std::uint64_t> other_way{2, 1};
  EXPECT_NE(shape_of(base, {.avoid = one}), shape);
  EXPECT_NE(shape_of(base, {.avoid = both}), shape_of(base, {.avoid = one}));
  EXPECT_NE(shape_of(base, {.avoid = both}), shape_of(base, {.avoid = other_way}));
  EXPECT_NE(shape_of(base, {.resident = node_id{1}}), shape);
  EXPECT_NE(shape_of(base, {.seed = 1}), shape);
  EXPECT_NE(shape_of(base, {.listed_max = 1}), shape);
  EXPECT_NE(shape_of(base, {.rejected_max = 1}), shape);
}

// ---------------------------------------------------------------- summaries

TEST(summary, a_node_summary_counts_only_that_nodes_vms) {
  fixture f;
  f.register_node(1);
  f.register_node(2);
  f.create("a", 1);
  f.create("b", 2);
  f.observe("a", pb::PHASE_RUNNING);
  pb::Summary s;
  ASSERT_TRUE(summarize(*f.sm.inventory(), node_id{1}, s));
  EXPECT_EQ(s.nodes_total(), 1);
  EXPECT_EQ(s.nodes_healthy(), 1);
  EXPECT_EQ(s.used().vcpus(), 1);
  EXPECT_EQ(s.vms_by_phase(pb::PHASE_RUNNING), 1);
  EXPECT_EQ(s.vms_by_phase(pb::PHASE_SCHEDULED), 0);
  EXPECT_EQ(s.at_index(), f.sm.inventory()->summary_version.value());
  EXPECT_FALSE(summarize(*f.sm.inventory(), node_id{9}, s));
}

}  // namespace
}  // namespace blixard::state
