// Tests whether the cluster can do without a node, and that all who ask get the same answer.
#include "runtime/state/core/majority.hpp"

#include <gmock/gmock.h>

#include <set>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/levels.hpp"
#include "runtime/describe/drains.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/cluster/maintenance.hpp"
#include "runtime/state/rules/cluster/problems.hpp"
#include "runtime/state/rules/cluster/survey.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using ::testing::ElementsAre;
using testing::from_text;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

/// The nodes up to `last_voter` vote.
struct absent_nodes : ::testing::Test {
  void SetUp() override {
    if (testing::tested_level() < workflows_level)
      GTEST_SKIP() << "requires a higher feature level";
    for (const std::uint64_t id : {1, 2, 3, 4}) add_node(id);
    execute("cluster_level { level: " + std::to_string(limits::level) + " }");
  }
  void add_node(std::uint64_t id) {
    auto node = testing::fixture::node_of(id);
    node.set_level(limits::level);
    node.set_has_maintenance_hook(true);
    f.register_node(node);
  }
  void create_vms_on(const std::vector<std::uint64_t>& nodes) {
    for (const auto node : nodes)
      ASSERT_EQ(f.create("on" + std::to_string(node), node).vm().node(), node);
  }
  [[nodiscard]] voters all_voters() const { return {*f.sm.inventory(), observer()}; }
  void break_path(std::uint64_t a, std::uint64_t b) { broken.insert({{a, b}, {b, a}}); }
  [[nodiscard]] node_observer observer() const {
    return [this](node_id id) {
      node_observation out{.answers = id.value() != dead,
                           .witness = id.value() == witness,
                           .votes = id.value() <= last_voter};
      for (const auto& [from, to] : broken)
        if (from == id.value()) out.host.paths.faults.push_back({node_id{to}, false, verdict});
      return out;
    };
  }
  pb::Answer execute(const std::string& text) {
    auto c = from_text<pb::Command>(text);
    add_voters(*f.sm.inventory(), observer(), c);
    return f.run(c);
  }
  std::string drain(int node, const std::string& more = {}) {
    return execute("checked_drain { drain { node: " + std::to_string(node) + " } " + more + " }")
        .message();
  }
  std::string remove(int node) {
    return execute("workflow_start { removal: " + std::to_string(node) + " }").message();
  }
  [[nodiscard]] std::string status_of(int node) const {
    survey all{f.sm.for_hosts(), f.sm.applied_index()};
    while (all.proceed()) {
    }
    return describe::absence_text(all.shown(f.sm.for_hosts(), observer(), {}).nodes(node - 1));
  }
  [[nodiscard]] std::vector<std::string> drain_problems() const {
    std::vector<std::string> out;
    const auto found =
        find_problems({f.sm.contents(), {.observer = observer(), .now_ms = f.clock_ms}});
    for (const auto& [key, one] : found.all)
      if (one.kind() == "node.drained") out.push_back(one.text());
    return out;
  }

  testing::fixture f;
  std::set<std::pair<std::uint64_t, std::uint64_t>> broken;
  path_verdict verdict = path_verdict::unreachable;
  std::uint64_t last_voter = 3;
  std::uint64_t dead = 0;
  std::uint64_t witness = 0;
};

TEST_F(absent_nodes, the_only_voter_that_reaches_the_others_cannot_go) {
  break_path(1, 2);
  const std::string cause = "the path between node 1 and node 2 is broken";
  EXPECT_EQ(status_of(1), "");
  EXPECT_EQ(status_of(3), "only 1 of 3 voting nodes would be available, because " + cause +
                              ", which is not a majority");
  EXPECT_EQ(drain(3), "without node 3, " + status_of(3));
  EXPECT_THAT(remove(3),
              HasSubstr("only 1 of 2 voting nodes would be available, because " + cause));
  EXPECT_FALSE(f.node(3).draining());
  ASSERT_EQ(execute("maintenance_start { nodes: 3 }").message(), "");
  const auto step = check_step(f.sm.contents(), *running_maintenance(f.sm.contents()), observer());
  ASSERT_EQ(step.waits_size(), 1);
  EXPECT_THAT(describe::sentence_for(step.waits(0)), HasSubstr(cause));
  EXPECT_EQ(drain(3, "force: true"), "");
}

TEST_F(absent_nodes, a_path_counts_as_broken_if_both_ends_say_so_and_it_is_worse_than_lossy) {
  broken.emplace(1, 2);
  EXPECT_EQ(status_of(3), "");
  broken.emplace(2, 1);
  verdict = path_verdict::lossy;
  EXPECT_EQ(status_of(3), "");
  verdict = path_verdict::flapping;
  EXPECT_NE(status_of(3), "");
}

TEST_F(absent_nodes, a_node_with_vms_must_reach_the_next_leader) {
  break_path(1, 4);
  break_path(2, 4);
  EXPECT_EQ(status_of(3), "");
  ASSERT_EQ(f.create("web", 4).vm().node(), 4U);
  const std::string text =
      "node 4 would be cut off, because the path between node 1 and node 4 is broken";
  EXPECT_EQ(status_of(3), text);
  EXPECT_EQ(drain(3), "without node 3, " + text);
  EXPECT_EQ(remove(3), "without node 3, " + text);
  break_path(3, 4);
  EXPECT_EQ(status_of(3), "") << "node 3 is of no use to it either";
}

TEST_F(absent_nodes, a_removal_that_restores_the_majority_must_not_cut_a_node_off) {
  last_voter = 4;
  break_path(1, 2);
  break_path(1, 3);
  EXPECT_THAT(status_of(4), HasSubstr("only 2 of 4"));
  EXPECT_FALSE(refusal_of_removal(all_voters(), node_id{4})) << "node 1 has no VM to lose";
  create_vms_on({1, 2});
  EXPECT_EQ(remove(4),
            "without node 4, node 1 would be cut off, because the path between node 1 and node 2 "
            "is broken");
}

TEST_F(absent_nodes, any_voter_with_a_majority_may_stay_the_leader_unless_one_reaches_all) {
  add_node(5);
  last_voter = 5;
  create_vms_on({1, 2, 3});
  break_path(1, 2);
  EXPECT_EQ(status_of(5), "") << "node 1 would hand over to node 3 or 4";
  break_path(3, 4);
  const std::string text =
      "node 2 would be cut off, because the path between node 1 and node 2 is broken";
  EXPECT_EQ(status_of(5), text) << "node 3 would be harmless, but it misses the empty node 4";
  EXPECT_EQ(remove(5), "without node 5, " + text);
  for (const int other : {1, 2, 3, 4}) EXPECT_EQ(status_of(other), "") << other;
  broken.erase({3, 4});
  break_path(3, 1);
  EXPECT_EQ(status_of(5), "") << "node 4 reaches all";
  witness = 4;
  EXPECT_THAT(status_of(5), HasSubstr("would be cut off"));
}

TEST_F(absent_nodes, voters_are_spare_only_if_any_of_them_can_fail) {
  add_node(5);
  last_voter = 5;
  EXPECT_EQ(all_voters().spare(), 2U);
  break_path(1, 2);
  EXPECT_EQ(all_voters().spare(), 2U) << "the third of the rest reaches both";
  break_path(1, 3);
  EXPECT_EQ(all_voters().spare(), 1U) << "the nodes 1 to 3 have no leader";
  last_voter = 3;
  broken.erase({1, 3});
  EXPECT_EQ(all_voters().spare(), 0U);
  dead = 3;
  EXPECT_EQ(all_voters().spare(), 0U);
}

TEST_F(absent_nodes, a_witness_votes_but_leads_nobody) {
  witness = 2;
  EXPECT_EQ(status_of(3), "");
  EXPECT_EQ(voters(*f.sm.inventory(), observer()).without(node_id{3}).voters_left(), 2U);
  dead = 1;
  EXPECT_THAT(status_of(3), HasSubstr("only 1 of 3"));
}

TEST_F(absent_nodes, a_removal_that_would_leave_no_majority_is_refused_before_its_drain) {
  dead = 1;
  EXPECT_EQ(remove(3),
            "without node 3, only 1 of 2 voting nodes would be available, which is not a majority");
  EXPECT_FALSE(f.node(3).draining());
  EXPECT_EQ(remove(4), "");
  EXPECT_EQ(remove(1), "");
}

TEST_F(absent_nodes, drained_nodes_are_not_relied_on_and_become_a_problem) {
  ASSERT_EQ(drain(1), "");
  EXPECT_EQ(status_of(1), "");
  EXPECT_EQ(status_of(2), "the cluster would depend on the drained node 1");
  EXPECT_EQ(drain(2), "without node 2, " + status_of(2));
  EXPECT_THAT(drain_problems(), IsEmpty());
  ASSERT_EQ(drain(2, "force: true"), "");
  EXPECT_THAT(drain_problems(),
              ElementsAre("node 1 is drained, and the nodes in service are no majority",
                          "node 2 is drained, and the nodes in service are no majority"));
  execute("node_drain { node: 2 }");
  f.clock_ms += 23 * 3'600'000;
  EXPECT_THAT(drain_problems(), IsEmpty());
  f.clock_ms += 3'600'000;
  EXPECT_THAT(drain_problems(), ElementsAre(HasSubstr("node 1 has been drained since")));
  EXPECT_EQ(remove(2), "") << "several nodes can be drained first, and then removed";
}

}  // namespace
}  // namespace blixard::state
