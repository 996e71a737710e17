// Tests how the nodes' reports on their paths become records and problems.
#include <gmock/gmock.h>

#include "messages/domain/link_faults.hpp"
#include "runtime/consensus/controllers/link_controller.hpp"
#include "runtime/state/rules/cluster/problems.hpp"
#include "tests/unit/state/live_cluster.hpp"

namespace blixard::consensus {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

struct link_blame : state::testing::live_cluster {
  void start(std::uint32_t nodes) {
    for (std::uint64_t id = 1; id <= nodes; ++id) {
      join_node(id);
      reports[id].peers = nodes - 1;
    }
  }
  void spoil(std::uint64_t node, std::initializer_list<std::uint64_t> peers, path_verdict v) {
    for (const auto peer : peers) {
      reports[node].faults.push_back({node_id{peer}, false, v});
      reports[peer].faults.push_back({node_id{node}, false, v});
    }
  }
  void heal() {
    for (auto& [id, report] : reports) report.faults.clear();
  }
  std::vector<std::string> problems_after(int seconds) {
    const auto observer = [this](node_id id) {
      return state::node_observation{.host = {.paths = reports[id.value()]}};
    };
    for (int i = 0; i < seconds; ++i)
      if (const auto c = leader.due(*f.sm.inventory(), observer, 1, now += 1'000'000'000);
          !c.empty()) {
        f.apply_bytes(c.text());
        ++entries;
      }
    std::vector<std::string> out;
    for (const auto& [key, problem] : state::find_problems({f.sm.contents(), {}}).all)
      if (key.find("link") != std::string::npos) out.push_back(problem.text());
    return out;
  }

  std::map<std::uint64_t, path_report> reports;
  link_controller leader;
  std::uint64_t now = 0;
  int entries = 0;
};

TEST_F(link_blame, a_broken_path_costs_one_entry_when_it_has_lasted_and_one_when_it_is_over) {
  start(3);
  for (int outage = 0; outage < 5; ++outage) {
    spoil(3, {2}, path_verdict::unreachable);
    EXPECT_THAT(problems_after(7), IsEmpty());
    heal();
    EXPECT_THAT(problems_after(1), IsEmpty());
  }
  spoil(3, {2}, path_verdict::unreachable);
  EXPECT_THAT(problems_after(100), ElementsAre("the path between node 2 and node 3 is down"));
  heal();
  EXPECT_THAT(problems_after(100), IsEmpty());
  EXPECT_EQ(entries, 2);
}

TEST_F(link_blame, a_host_explains_its_own_paths_and_no_others) {
  start(5);
  spoil(4, {1, 2, 3, 5}, path_verdict::drops_large);
  spoil(1, {2}, path_verdict::lossy);
  EXPECT_THAT(problems_after(20), ElementsAre("the path between node 1 and node 2 loses packets",
                                              "the link of node 4 drops full-size packets"));
}

TEST_F(link_blame, a_host_with_many_broken_paths_can_still_use_its_last_one) {
  start(6);
  spoil(6, {2, 3, 4, 5}, path_verdict::unreachable);
  EXPECT_EQ(problems_after(20).size(), 4U);
  EXPECT_TRUE(are_apart(f.node(6), f.node(2)));
  EXPECT_FALSE(are_apart(f.node(6), f.node(1)));
}

TEST_F(link_blame, a_dead_host_has_no_bad_link) {
  start(3);
  spoil(3, {1, 2}, path_verdict::unreachable);
  reports[3] = {};
  EXPECT_THAT(problems_after(60), IsEmpty());
}

TEST_F(link_blame, a_host_that_flaps_keeps_its_verdict_while_its_link_is_down) {
  start(3);
  spoil(3, {1, 2}, path_verdict::flapping);
  const auto flapping = problems_after(1);
  EXPECT_TRUE(has_bad_link(f.node(3)));
  heal();
  spoil(3, {1, 2}, path_verdict::unreachable);
  EXPECT_EQ(problems_after(20), flapping);
  heal();
  spoil(3, {1}, path_verdict::flapping);
  EXPECT_EQ(problems_after(20), flapping) << "node 2 has restarted";
  heal();
  spoil(3, {1, 2}, path_verdict::unreachable);
  reports[3] = {};
  EXPECT_EQ(problems_after(20), flapping);
}

TEST_F(link_blame, a_host_keeps_the_blame_when_one_of_its_two_peers_dies) {
  start(3);
  spoil(3, {1, 2}, path_verdict::lossy);
  const auto before = problems_after(10);
  heal();
  spoil(3, {1}, path_verdict::lossy);
  spoil(2, {1, 3}, path_verdict::unreachable);
  reports[2] = {};
  EXPECT_EQ(problems_after(60), before);
}

TEST_F(link_blame, the_record_of_a_node_is_bounded) {
  start(40);
  for (std::uint64_t peer = 2; peer <= 40; ++peer)
    spoil(1, {peer}, peer == 2 ? path_verdict::lossy : path_verdict::unreachable);
  EXPECT_THAT(problems_after(60), ::testing::Contains("the link of node 1 loses packets"));
  EXPECT_EQ(f.node(1).link_faults_size(), link_faults_max);
}

}  // namespace
}  // namespace blixard::consensus
