// Tests a node whose disk lost acknowledged entries. The node does not vote, and does not count
// towards a commit, until it has recovered every entry that it may have acknowledged
// (runtime/consensus/raft/core_repair.cpp).
#include <gtest/gtest.h>

#include <algorithm>

#include "tests/unit/consensus/raft/cluster.hpp"

namespace blixard::raft::test {
namespace {

using texts = std::vector<std::string>;

cluster_options three(std::function<void(config&)> tune = {}) { return {{1, 2, 3}, {}, tune}; }

/// A cluster in which leader 1 has committed a, b and c. lose() restarts a node without its entries
/// from `first` on.
class damaged_follower : public testing::Test {
 protected:
  explicit damaged_follower(cluster_options o = three()) : c(std::move(o)) {
    c.elect(1);
    a = c.propose(1, "a");
    c.propose(1, "b");
    c.propose(1, "c");
    c.settle();
  }
  void lose(std::uint64_t id, log_index first) {
    c.crash(id);
    c.damage(id, first);
    c.restart(id);
  }
  /// Elects `id` after letting the other followers' election timeouts elapse.
  void elect_successor(std::uint64_t id) {
    for (const auto& [other, n] : c.nodes)
      if (other != id && n.raft && !n.raft->is_leader()) c.tick(other, 10);
    c.network.clear();
    c.elect(id);
  }
  [[nodiscard]] peer_status peer(std::uint64_t leader, std::uint64_t id) const {
    const auto peers = c.at(leader).status().peers;
    return *std::ranges::find(peers, node_id{id}, &peer_status::id);
  }

  cluster c;
  log_index a;
};

TEST_F(damaged_follower, gets_everything_back_from_its_leader_and_is_a_full_member_again) {
  lose(3, a);
  EXPECT_TRUE(c.at(3).recovering());
  EXPECT_TRUE(c.at(3).status().recovering);
  c.tick_all(3);
  EXPECT_FALSE(c.at(3).recovering());
  EXPECT_FALSE(c.nodes.at(3).damaged) << "the core reported the repair to the driver";
  EXPECT_EQ(c.texts(3), (texts{"a", "b", "c"}));
  EXPECT_EQ(peer(1, 3).match, c.at(1).log().last());
  EXPECT_FALSE(peer(1, 3).recovering);
  // Node 3 votes again and can become leader.
  c.crash(1);
  elect_successor(3);
  EXPECT_EQ(c.texts(3), (texts{"a", "b", "c"}));
}

TEST_F(damaged_follower, neither_votes_nor_campaigns) {
  c.crash(1);
  lose(3, a.next());
  const auto refused = c.at(3).campaign();
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error(), refusal::not_promotable);
  c.tick_all(200);
  EXPECT_FALSE(c.leader()) << "node 2 lacks nothing here, but node 3 cannot know";
  EXPECT_TRUE(c.at(3).recovering());
  // With a majority of intact logs, a leader is elected and repairs the damaged node.
  c.restart(1);
  c.tick_all(60);
  ASSERT_TRUE(c.leader());
  EXPECT_FALSE(c.at(3).recovering());
}

// Nodes 1 and 3 commit the entry, and node 2 never receives it. If node 3 voted based on its
// remaining log, node 2 would become leader and the entry would be lost.
TEST_F(damaged_follower, does_not_vote_for_a_node_that_lacks_an_entry_it_helped_commit) {
  c.isolate(2);
  const log_index d = c.propose(1, "d");
  c.settle();
  ASSERT_EQ(c.at(1).commit(), d);
  c.crash(1);
  lose(3, d);
  c.heal();
  c.tick_all(200);
  EXPECT_FALSE(c.leader());
  c.restart(1);
  c.tick_all(60);
  for (const std::uint64_t id : {1, 2, 3}) EXPECT_EQ(c.texts(id), (texts{"a", "b", "c", "d"}));
  EXPECT_FALSE(c.at(3).recovering());
}

// Shows that the previous test can fail. A disk that silently loses entries produces a leader that
// lacks a committed entry, and the cluster's checker detects this.
TEST_F(damaged_follower, would_lose_a_committed_entry_if_the_damage_were_undetected) {
  c.isolate(2);
  const log_index d = c.propose(1, "d");
  c.settle();
  c.crash(1);
  c.crash(3);
  c.damage(3, d);
  c.nodes.at(3).damaged = false;
  c.restart(3);
  c.heal();
  EXPECT_THROW(c.tick_all(200), std::logic_error);
}

TEST_F(damaged_follower, does_not_count_towards_a_commit_until_it_is_repaired) {
  lose(3, a);
  c.isolate(2);
  // During the repair, node 3's acknowledgements advance its match index but commit nothing.
  const log_index d = c.propose(1, "d");
  c.drop = [&](const message& m) {
    const bool carries_last_index = m.to == node_id{3} && m.repair != 0;
    return carries_last_index && m.type == message_type::heartbeat;
  };
  const auto hide_repair_target = [&](message& m) {
    if (m.to == node_id{3} && m.repair != 0 && m.type == message_type::append)
      m.match = log_index{1000};
  };
  for (int i = 0; i < 40; ++i) {
    if (i % 4 == 0) c.tick(1);
    for (const std::uint64_t id : {1, 2, 3}) c.drain(id);
    std::ranges::for_each(c.network, hide_repair_target);
    while (c.deliver_one()) {
    }
  }
  EXPECT_EQ(peer(1, 3).match, d);
  EXPECT_TRUE(peer(1, 3).recovering);
  EXPECT_LT(c.at(1).commit(), d);
  c.drop = {};
  c.tick_all(3);
  EXPECT_FALSE(c.at(3).recovering());
  EXPECT_EQ(c.at(1).commit(), d);
}

TEST_F(damaged_follower, is_not_repaired_by_messages_sent_before_it_crashed) {
  // Keep duplicates of an append with "d" and of a heartbeat. Meanwhile, d and e are acknowledged.
  const log_index d = c.propose(1, "d");
  c.take(1);
  std::vector<message> old;
  std::ranges::copy_if(c.network, std::back_inserter(old),
                       [](const message& m) { return m.to == node_id{3}; });
  c.tick(1);
  c.take(1);
  old.push_back(c.network.back());
  ASSERT_EQ(old.back().type, message_type::heartbeat);
  c.propose(1, "e");
  c.settle();
  lose(3, d);
  for (const message& m : old) {
    message copy = m;
    copy.to = node_id{3};
    (void)c.at(3).step(std::move(copy));
    c.drain(3);
  }
  ASSERT_EQ(c.at(3).log().last(), d) << "node 3 has d again, but not e";
  EXPECT_TRUE(c.at(3).recovering());
  // Deliver the same messages with the number of an earlier repair.
  for (message m : old) {
    m.repair = 1;
    m.match = d;
    (void)c.at(3).step(std::move(m));
    c.drain(3);
  }
  EXPECT_TRUE(c.at(3).recovering());
  c.network.clear();
  c.tick_all(3);
  EXPECT_FALSE(c.at(3).recovering());
}

TEST_F(damaged_follower, is_repaired_only_once_the_entries_are_durable) {
  lose(3, a);
  for (int i = 0; i < 30; ++i) {
    if (i % 5 == 0) c.tick(1);
    c.drain(1);
    c.take(3);  // without a sync
    while (c.deliver_one()) {
    }
  }
  EXPECT_EQ(c.at(3).log().last(), c.at(1).log().last());
  EXPECT_TRUE(c.at(3).recovering());
  c.sync(3);
  EXPECT_FALSE(c.at(3).recovering());
}

// If the damaged record is the one that replaced some entries, the surviving log is an older
// version. The node's previous commit index does not apply to those entries.
TEST_F(damaged_follower, does_not_treat_replaced_entries_as_committed) {
  c.crash(1);
  elect_successor(3);
  c.restart(1);
  c.isolate(3);
  for (int i = 0; i < 6; ++i) c.propose(3, "never committed");
  c.drain(3);
  const std::vector<entry> older = c.nodes.at(3).stored.entries;
  c.network.clear();
  elect_successor(2);
  for (const char* s : {"d", "e", "f"}) c.propose(2, s);
  c.heal();
  c.tick_all(5);
  ASSERT_EQ(c.at(3).commit(), c.at(2).log().last());
  ASSERT_LT(c.at(3).commit(), older.back().index);
  c.crash(3);
  c.damage(3, a);
  c.nodes.at(3).stored.entries = older;
  c.restart(3);
  c.tick_all(5);
  EXPECT_EQ(c.texts(3), (texts{"a", "b", "c", "d", "e", "f"}));
  EXPECT_FALSE(c.at(3).recovering());
}

// Node 1 had a longer log than any other node. The extra entries were not committed, and the new
// leader's log never grows that long, so the repair must not wait for it.
TEST_F(damaged_follower, is_repaired_by_a_log_that_is_shorter_than_the_one_it_lost) {
  c.isolate(1);
  for (int i = 0; i < 20; ++i) c.propose(1, "alone");
  c.drain(1);
  const log_index lost = c.at(1).log().last();
  c.crash(1);
  c.damage(1, a);
  c.heal();
  c.network.clear();
  elect_successor(2);
  c.restart(1);
  c.tick_all(5);
  EXPECT_FALSE(c.at(1).recovering());
  EXPECT_LT(c.at(1).log().last(), lost);
  EXPECT_EQ(c.texts(1), (texts{"a", "b", "c"}));
}

TEST_F(damaged_follower, that_was_the_leader_is_repaired_by_its_successor) {
  lose(1, a);
  EXPECT_FALSE(c.at(1).is_leader());
  c.tick_all(60);
  ASSERT_TRUE(c.leader());
  EXPECT_NE(*c.leader(), 1u);
  EXPECT_FALSE(c.at(1).recovering());
  EXPECT_EQ(c.texts(1), (texts{"a", "b", "c"}));
}

TEST_F(damaged_follower, gets_a_snapshot_if_the_leader_has_compacted_the_lost_entries) {
  c.snapshot_and_compact(1);
  lose(3, a);
  c.propose(1, "d");
  c.settle();
  c.tick_all(5);
  EXPECT_FALSE(c.at(3).recovering());
  EXPECT_EQ(c.at(3).log().base(), c.at(1).log().base());
  EXPECT_EQ(c.texts(3), (texts{"d"})) << "a to c are in the snapshot";
}

TEST_F(damaged_follower, that_crashes_again_while_it_is_repaired_is_still_damaged) {
  lose(3, a);
  const auto before = c.nodes.at(3).conf.repair;
  for (int i = 0; i < 3; ++i) {
    c.tick(1);
    c.drain(1);
    c.drain(3);
    c.deliver_one();
  }
  c.crash(3);
  c.restart(3);
  EXPECT_TRUE(c.at(3).recovering());
  EXPECT_NE(c.nodes.at(3).conf.repair, before);
  c.tick_all(5);
  EXPECT_FALSE(c.at(3).recovering());
}

TEST_F(damaged_follower, cannot_be_the_target_of_a_leadership_transfer) {
  lose(3, a);
  c.drop = [](const message& m) { return m.to == node_id{3} && m.type == message_type::append; };
  c.tick_all(2);
  ASSERT_TRUE(peer(1, 3).recovering);
  EXPECT_EQ(c.at(1).transfer(node_id{3}).error(), refusal::dropped);
  // A transfer that is in progress is aborted.
  c.drop = {};
  c.tick_all(3);
  c.isolate(3);
  c.propose(1, "d");
  ASSERT_TRUE(c.at(1).transfer(node_id{3}));
  EXPECT_EQ(c.at(1).propose(text("e")).error(), refusal::dropped);
  lose(3, a);
  c.heal();
  c.tick_all(2);
  EXPECT_TRUE(c.at(1).propose(text("e")));
}

/// Node 3 on its own, with a damaged log that no leader has confirmed: entries 1 to 9 of term 1.
class damaged_log : public testing::Test {
 protected:
  damaged_log() {
    disk_state disk{.hard = {term{4}, {}, log_index{1}}};
    disk.snapshot = std::make_shared<const snapshot>(
        snapshot{log_index{1}, term{1}, {.voters = ids({1, 2, 3})}, {}});
    for (std::uint64_t i = 2; i <= 9; ++i) disk.entries.push_back(make(1, i));
    config conf{.id = node_id{3}, .repair = number};
    raft = std::make_unique<core>(conf, disk, log_index{1});
  }
  static entry make(std::uint64_t t, std::uint64_t i) {
    return {term{t}, log_index{i}, entry_kind::normal, text("x")};
  }
  /// Returns a message from the leader of term `t`, whose log ends at `leader_last`.
  static message from_leader(message_type type, std::uint64_t t, std::uint64_t leader_last) {
    message m;
    m.type = type;
    m.from = node_id{t % 2 + 1};
    m.to = node_id{3};
    m.term = term{t};
    m.repair = number;
    m.match = log_index{leader_last};
    return m;
  }
  static message append(std::uint64_t t, std::uint64_t prev, std::uint64_t prev_term,
                        std::vector<entry> entries, std::uint64_t leader_last) {
    message m = from_leader(message_type::append, t, leader_last);
    m.log_index = log_index{prev};
    m.log_term = term{prev_term};
    m.entries = std::move(entries);
    return m;
  }
  /// Completes all disk writes and returns the newest acknowledgement.
  message settle() {
    message newest;
    output out;
    while (raft->has_output()) {
      raft->take_output(out);
      if (out.seq) raft->persisted(out.seq);
      for (const message& m : out.messages)
        if (m.type == message_type::append_resp) newest = m;
      repaired |= out.repaired;
    }
    return newest;
  }

  static constexpr std::uint64_t number = 77;
  std::unique_ptr<core> raft;
  bool repaired = false;
};

TEST_F(damaged_log, is_not_repaired_merely_because_it_is_long_enough) {
  (void)raft->step(from_leader(message_type::heartbeat, 4, 7));
  settle();
  EXPECT_TRUE(raft->recovering())
      << "the log has nine entries, but the first seven may not match the leader's";
  (void)raft->step(append(4, 5, 1, {make(4, 6), make(4, 7)}, 7));
  const message ack = settle();
  EXPECT_FALSE(raft->recovering());
  EXPECT_TRUE(repaired);
  EXPECT_EQ(ack.match, log_index{7});
  EXPECT_EQ(ack.repair, 0u);
}

TEST_F(damaged_log, must_be_matched_again_with_each_new_leader) {
  message without_number = append(4, 8, 1, {make(1, 9)}, 0);
  without_number.repair = 0;
  (void)raft->step(std::move(without_number));
  EXPECT_EQ(settle().match, log_index{9});
  (void)raft->step(from_leader(message_type::heartbeat, 5, 7));
  settle();
  EXPECT_TRUE(raft->recovering());
  (void)raft->step(append(5, 5, 1, {make(5, 6), make(5, 7)}, 7));
  EXPECT_EQ(settle().match, log_index{7});
  EXPECT_FALSE(raft->recovering());
}

TEST_F(damaged_log, commits_nothing_that_the_leader_has_not_confirmed) {
  message m = from_leader(message_type::heartbeat, 4, 20);
  m.commit = log_index{8};  // node 3 acknowledged this index before the damage
  (void)raft->step(std::move(m));
  EXPECT_EQ(raft->commit(), log_index{1});
  (void)raft->step(append(4, 5, 1, {make(4, 6), make(4, 7)}, 20));
  message later = from_leader(message_type::heartbeat, 4, 20);
  later.commit = log_index{7};
  (void)raft->step(std::move(later));
  EXPECT_EQ(raft->commit(), log_index{7});
  EXPECT_TRUE(raft->recovering());
}

TEST_F(damaged_log, only_needs_the_entries_that_the_leader_had_when_the_repair_began) {
  (void)raft->step(append(4, 5, 1, {make(4, 6)}, 8));
  settle();
  (void)raft->step(append(4, 6, 4, {make(4, 7)}, 500));
  settle();
  EXPECT_TRUE(raft->recovering());
  (void)raft->step(append(4, 7, 4, {make(4, 8)}, 900));
  settle();
  EXPECT_FALSE(raft->recovering());
}

TEST_F(damaged_follower, refuses_its_vote_even_to_the_node_it_voted_for) {
  lose(3, a);
  message m;
  m.type = message_type::vote;
  m.from = node_id{1};
  m.to = node_id{3};
  m.term = c.at(3).current_term();
  m.log_index = log_index{1000};
  m.log_term = m.term;
  m.force = true;
  (void)c.at(3).step(std::move(m));
  c.drain(3);
  ASSERT_FALSE(c.network.empty());
  EXPECT_TRUE(c.network.back().reject);
}

// ---------------------------------------------------------------- several damaged nodes

TEST_F(damaged_follower, two_of_three_are_repaired_as_long_as_the_third_leads) {
  lose(2, a);
  lose(3, a);
  c.tick_all(5);
  EXPECT_TRUE(c.at(1).is_leader());
  EXPECT_FALSE(c.at(2).recovering() || c.at(3).recovering());
  EXPECT_EQ(c.texts(2), c.texts(1));
}

TEST_F(damaged_follower, two_of_three_without_a_leader_detect_that_they_are_beyond_repair) {
  c.crash(1);
  lose(2, a);
  EXPECT_FALSE(c.at(2).beyond_repair()) << "node 3's log may be intact";
  lose(3, a);
  c.tick_all(60);
  EXPECT_FALSE(c.leader());
  EXPECT_TRUE(c.at(2).beyond_repair());
  EXPECT_TRUE(c.at(3).beyond_repair());
  // Restarting the intact node does not help, because it needs the vote of a damaged one. Its log
  // is preserved.
  c.restart(1);
  c.tick_all(100);
  EXPECT_FALSE(c.leader());
  EXPECT_TRUE(c.at(2).beyond_repair() && c.at(3).beyond_repair());
}

// The active configuration is the snapshot's, in which node 1 is the only member. The other voters
// appear only in the log.
TEST(repair, the_peers_to_ask_are_taken_from_the_surviving_log) {
  cluster c({{1}, {}, {}});
  c.add_blank(2);
  c.add_blank(3);
  c.elect(1);
  for (const std::uint64_t id : {2, 3}) {
    ASSERT_TRUE(c.at(1).propose_conf(change(conf_op::voter, id)));
    c.settle();
    c.tick_all(3);
  }
  const log_index a = c.propose(1, "a");
  c.settle();
  for (const std::uint64_t id : {1, 2, 3}) c.crash(id);
  for (const std::uint64_t id : {1, 2}) c.damage(id, a);
  for (const std::uint64_t id : {1, 2, 3}) c.restart(id);
  ASSERT_EQ(c.at(1).configuration().voters, ids({1}));
  c.tick_all(60);
  EXPECT_FALSE(c.leader());
  EXPECT_TRUE(c.at(1).beyond_repair() && c.at(2).beyond_repair());
}

TEST_F(damaged_follower, one_of_three_waits_for_the_others_indefinitely) {
  c.crash(1);
  c.crash(2);
  lose(3, a);
  c.tick_all(300);
  EXPECT_FALSE(c.at(3).beyond_repair());
  c.restart(2);
  c.tick_all(100);
  EXPECT_FALSE(c.at(3).beyond_repair()) << "node 1 is down but may be intact";
  c.restart(1);
  c.tick_all(60);
  EXPECT_FALSE(c.at(3).recovering());
}

TEST(repair, one_of_two_voters_is_beyond_repair_once_the_other_does_not_lead) {
  cluster c({{1, 2}, {}, {}});
  c.elect(1);
  const log_index a = c.propose(1, "a");
  c.settle();
  c.crash(2);
  c.damage(2, a);
  c.restart(2);
  c.tick_all(3);
  EXPECT_FALSE(c.at(2).recovering()) << "node 1 is still the leader and repairs node 2";
  c.crash(1);
  c.crash(2);
  c.damage(2, a);
  c.restart(1);
  c.restart(2);
  c.tick_all(100);
  EXPECT_FALSE(c.leader());
  EXPECT_TRUE(c.at(2).beyond_repair());
}

}  // namespace
}  // namespace blixard::raft::test
