// Tests nodes that restart from an older backup of their disk
// (runtime/consensus/raft/core_restored_disk.cpp). A single restored node is repaired by the
// others. If all voters were restored, the one with the newest log becomes leader.
#include <gtest/gtest.h>

#include <initializer_list>
#include <map>
#include <random>

#include "tests/unit/consensus/raft/cluster.hpp"

namespace blixard::raft::test {
namespace {

using texts = std::vector<std::string>;
using ids_of = std::initializer_list<std::uint64_t>;
constexpr int timeout = 10 * 19;  // in ticks: ten times the longest election timeout

/// A cluster (three voters by default) that has committed "a", with a backup of each node's disk.
struct scenario {
  explicit scenario(cluster_options o = {{1, 2, 3}, {}, {}}) : c(std::move(o)) {
    c.elect(1);
    write(1, "a");
    for (const auto& [id, n] : c.nodes) back_up(id);
  }
  void write(std::uint64_t leader, const std::string& what) {
    c.propose(leader, what);
    c.settle();
    c.tick_all(2);
  }
  void back_up(std::uint64_t id) { backups[id] = c.nodes.at(id).stored; }
  void restore(ids_of members) {
    for (const auto id : members) c.crash(id);
    c.network.clear();
    for (const auto id : members) c.restore_from_backup(id, backups.at(id));
  }
  void start(ids_of members) {
    for (const auto id : members) c.restart(id);
  }
  /// Expects that a leader is elected soon, and that every running node is fully repaired and has
  /// `log` followed by one more write.
  void expect_repaired(texts log) {
    c.tick_all(timeout + 100);
    ASSERT_TRUE(c.leader());
    write(*c.leader(), "next");
    log.emplace_back("next");
    for (const auto& [id, n] : c.nodes) {
      if (!n.raft) continue;
      EXPECT_EQ(c.texts(id), log) << "node " << id;
      EXPECT_FALSE(n.raft->recovering()) << "node " << id;
      EXPECT_FALSE(n.damaged) << "node " << id;
    }
  }

  cluster c;
  std::map<std::uint64_t, disk> backups;
};

TEST(restored_nodes, one_of_three_is_repaired_by_the_others) {
  scenario s;
  s.write(1, "b");
  s.restore({3});
  s.start({3});
  EXPECT_TRUE(s.c.at(3).recovering());
  s.c.tick_all(5);
  EXPECT_FALSE(s.c.at(3).recovering());
  EXPECT_EQ(s.c.texts(3), (texts{"a", "b"}));
}

// It may have voted for another leader since its backup.
TEST(restored_nodes, confirm_no_read_until_they_are_repaired) {
  scenario s;
  s.c.isolate(2);
  s.restore({3});
  s.start({3});
  ASSERT_TRUE(s.c.at(1).read_index(7));
  s.c.settle();
  EXPECT_TRUE(s.c.nodes.at(1).reads.empty());
  s.c.tick_all(5);
  EXPECT_EQ(s.c.nodes.at(1).reads.size(), 1U);
}

// Nodes 1 and 3 commit "b", and node 2 never receives it. If node 3 voted based on its older log,
// node 2 would become leader.
TEST(restored_nodes, do_not_vote_for_a_node_that_lacks_an_entry_they_helped_commit) {
  scenario s;
  s.c.isolate(2);
  s.write(1, "b");
  s.c.crash(1);
  s.restore({3});
  s.c.heal();
  s.start({3});
  s.c.tick_all(3 * timeout);
  EXPECT_FALSE(s.c.leader());
  EXPECT_FALSE(s.c.at(3).beyond_repair()) << "node 1 may come back";
  s.start({1});
  s.expect_repaired({"a", "b"});
}

// Shows that the previous test can fail.
TEST(restored_nodes, an_undetected_restore_loses_a_committed_entry) {
  scenario s;
  s.c.isolate(2);
  s.write(1, "b");
  s.c.crash(1);
  s.restore({3});
  s.c.nodes.at(3).damaged = false;
  s.c.heal();
  s.start({3});
  EXPECT_THROW(s.c.tick_all(timeout), std::logic_error);
}

TEST(restored_nodes, if_all_three_are_restored_the_newest_log_wins_the_election) {
  scenario s;
  s.write(1, "b");
  s.back_up(2);
  s.write(1, "lost");
  s.restore({1, 2, 3});
  s.c.forget_lost_commits();
  s.start({1, 2, 3});
  s.expect_repaired({"a", "b"});
  EXPECT_EQ(s.c.leader(), 2u);
  EXPECT_GT(s.c.at(2).current_term(), term{1'000'000})
      << "a term from after the backup could be reused";
}

TEST(restored_nodes, a_learner_with_entries_newer_than_the_backups_reports_that_it_cannot_follow) {
  scenario s{{{1, 2, 3}, {4}, {}}};
  for (const char* what : {"b", "c"}) s.write(1, what);
  s.restore({1, 2, 3});
  s.c.forget_lost_commits();
  s.start({1, 2, 3});
  s.c.tick_all(timeout + 100);
  ASSERT_TRUE(s.c.leader());
  for (const char* what : {"x", "y", "z"}) s.write(*s.c.leader(), what);
  EXPECT_TRUE(s.c.at(4).has_diverged());
  EXPECT_EQ(s.c.texts(4), (texts{"a", "b", "c"})) << "the two histories must not be mixed";
  for (const std::uint64_t id : {1, 2, 3}) EXPECT_FALSE(s.c.at(id).has_diverged());
}

TEST(restored_nodes, a_lone_voter_leads_again_by_itself) {
  scenario s{{{1}, {}, {}}};
  s.write(1, "lost");
  s.restore({1});
  s.c.forget_lost_commits();
  s.start({1});
  s.expect_repaired({"a"});
}

// The backup dates from when node 1 was the only member.
TEST(restored_nodes, a_lone_voter_detects_members_added_after_the_backup) {
  scenario s{{{1}, {}, {}}};
  for (const std::uint64_t id : {2, 3}) {
    s.c.add_blank(id);
    ASSERT_TRUE(s.c.at(1).propose_conf(change(conf_op::voter, id)));
    s.c.settle();
    s.c.tick_all(3);
  }
  s.write(1, "b");
  s.restore({1});
  s.c.tick_all(60);
  ASSERT_TRUE(s.c.leader());
  s.start({1});
  s.expect_repaired({"a", "b"});
  EXPECT_NE(s.c.leader(), 1u);
}

TEST(restored_nodes, two_of_three_wait_for_the_third) {
  scenario s;
  s.restore({1, 2, 3});
  s.start({1, 2});
  s.c.tick_all(3 * timeout);
  EXPECT_FALSE(s.c.leader());
  EXPECT_FALSE(s.c.at(1).beyond_repair() || s.c.at(2).beyond_repair());
  s.start({3});
  s.expect_repaired({"a"});
}

// Entries that only the two restored nodes acknowledged after the backup would be lost.
TEST(restored_nodes, two_restored_nodes_and_one_original_elect_no_leader) {
  scenario s;
  s.restore({1, 2});
  s.start({1, 2});
  s.c.tick_all(3 * timeout);
  EXPECT_FALSE(s.c.leader());
  EXPECT_TRUE(s.c.at(1).beyond_repair() && s.c.at(2).beyond_repair());
  EXPECT_FALSE(s.c.at(3).recovering());
}

TEST(restored_nodes, elect_no_leader_if_one_also_has_a_damaged_log) {
  scenario s;
  s.restore({1, 2, 3});
  s.c.damage(3, log_index{3});
  s.c.nodes.at(3).stored.hard.floor = {};
  s.start({1, 2, 3});
  s.c.tick_all(3 * timeout);
  EXPECT_FALSE(s.c.leader());
  EXPECT_TRUE(s.c.at(1).beyond_repair() && s.c.at(3).beyond_repair());
}

// The backups predate the addition of node 4, which has the later entries.
TEST(restored_nodes, wait_while_an_intact_candidate_has_a_newer_log) {
  scenario s;
  s.c.add_blank(4);
  ASSERT_TRUE(s.c.at(1).propose_conf(change(conf_op::voter, 4)));
  s.c.settle();
  s.write(1, "b");
  s.restore({1, 2, 3});
  s.start({1, 2, 3});
  s.c.tick_all(3 * timeout);
  EXPECT_FALSE(s.c.leader());
  s.c.nodes.erase(4);
  s.c.forget_lost_commits();
  s.expect_repaired({"a"});
}

// At the time of the crash, some nodes are already repaired and some are not.
TEST(restored_nodes, elect_a_leader_again_after_crashing_during_the_repair) {
  int elected = 0;
  for (int delivered = 0; delivered < 40; ++delivered) {
    scenario s;
    s.write(1, "b");
    s.back_up(2);
    s.restore({1, 2, 3});
    s.start({1, 2, 3});
    for (const std::uint64_t id : {1, 2, 3}) {
      s.c.tick(id, timeout);
      s.c.drain(id);
    }
    s.c.network.clear();
    ASSERT_TRUE(s.c.at(2).campaign());
    s.c.drain(2);
    for (int i = 0; i < delivered; ++i) {
      if (s.c.network.empty()) s.c.tick(2);
      s.c.drain(2);
      s.c.deliver_one();
      for (const std::uint64_t id : {1, 3}) s.c.drain(id);
    }
    elected += s.c.at(2).is_leader() ? 1 : 0;
    for (const std::uint64_t id : {1, 2, 3}) s.c.crash(id);
    s.c.network.clear();
    s.start({1, 2, 3});
    s.expect_repaired({"a", "b"});
    ASSERT_FALSE(HasFailure()) << "crashed after " << delivered << " messages";
  }
  EXPECT_GT(elected, 20);
}

/// Restores all nodes from backups of different ages, then loses and reorders messages and crashes
/// nodes while the cluster re-forms.
class random_restore {
 public:
  explicit random_restore(std::uint64_t seed)
      : random_(seed),
        s_({seed % 2 == 0 ? std::vector<std::uint64_t>{1, 2, 3}
                          : std::vector<std::uint64_t>{1, 2, 3, 4, 5}}) {}

  void run() {
    for (int i = 0; i < 400; ++i) {
      step();
      const auto id = random_node();
      if (below(40) == 0) s_.back_up(id);
    }
    for (const auto& [id, n] : s_.c.nodes) s_.restore({id});
    s_.c.forget_lost_commits();
    for (const auto& [id, n] : s_.c.nodes) s_.start({id});
    for (int i = 0; i < 3000; ++i) step();
    for (const auto& [id, n] : s_.c.nodes)
      if (!n.raft) s_.start({id});
    s_.c.tick_all(2 * timeout);
    const auto leader = s_.c.leader();
    ASSERT_TRUE(leader);
    s_.write(*leader, "last");
    for (const auto& [id, n] : s_.c.nodes) {
      EXPECT_EQ(s_.c.texts(id), s_.c.texts(*leader));
      EXPECT_EQ(s_.c.texts(id).back(), "last");
      EXPECT_FALSE(n.damaged);
    }
  }

 private:
  std::uint64_t below(std::uint64_t n) { return random_() % n; }
  std::uint64_t random_node() { return 1 + below(s_.c.nodes.size()); }

  void step() {
    auto& c = s_.c;
    const auto id = random_node();
    const auto what = below(100);
    if (!c.up(id)) {
      if (what < 10) c.restart(id);
    } else if (what < 40) {
      c.tick(id, 1 + static_cast<int>(below(8)));
    } else if (what < 55) {
      c.drain(id);
    } else if (what < 60) {
      c.take(id);
    } else if (what < 65) {
      (void)c.at(id).propose(text("v" + std::to_string(++proposed_)));
    } else if (what == 65 && below(4) == 0) {
      c.crash(id, below(6));
    } else if (!c.network.empty()) {
      std::swap(c.network.front(), c.network[below(std::min<std::size_t>(c.network.size(), 4))]);
      if (below(20) == 0)
        c.lose_one();
      else
        c.deliver_one();
    }
  }

  std::mt19937_64 random_;
  scenario s_;
  int proposed_ = 0;
};

TEST(restored_nodes, of_different_ages_form_a_cluster_despite_random_faults) {
  for (std::uint64_t seed = 1; seed <= 200; ++seed) {
    SCOPED_TRACE(seed);
    ASSERT_NO_THROW(random_restore{seed}.run());
    ASSERT_FALSE(testing::Test::HasFailure());
  }
}

}  // namespace
}  // namespace blixard::raft::test
