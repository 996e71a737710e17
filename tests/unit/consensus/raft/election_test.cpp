// Tests elections (Raft paper section 5.2; thesis sections 3.4, 4.2.3, 6.2 and 9.6).
#include <gtest/gtest.h>

#include <algorithm>

#include "tests/unit/consensus/raft/cluster.hpp"

namespace blixard::raft::test {
namespace {

cluster_options plain(bool prevote, bool check_quorum = false) {
  return {{1, 2, 3}, {}, [=](config& c) {
            c.prevote = prevote;
            c.check_quorum = check_quorum;
          }};
}

TEST(election, a_candidate_with_a_majority_becomes_leader_of_all_nodes) {
  for (const bool prevote : {false, true}) {
    cluster c(plain(prevote));
    c.elect(1);
    for (const std::uint64_t id : {1, 2, 3}) {
      EXPECT_EQ(c.at(id).lead(), node_id{1});
      EXPECT_EQ(c.at(id).current_term(), term{1});
      EXPECT_EQ(c.at(id).commit(), log_index{2});  // the new leader's empty entry
    }
  }
}

TEST(election, a_node_without_a_majority_stays_candidate) {
  cluster c(plain(false));
  c.isolate(1);
  (void)c.at(1).campaign();
  c.settle();
  EXPECT_EQ(c.at(1).role(), role::candidate);
}

TEST(election, vote_requests_wait_until_term_vote_and_log_are_durable) {
  cluster c(plain(false));
  (void)c.at(1).campaign();
  c.take(1);
  ASSERT_EQ(c.nodes.at(1).gated.size(), 2u);
  EXPECT_TRUE(c.network.empty());
  c.sync(1);
  EXPECT_EQ(c.network.size(), 2u);
  EXPECT_EQ(c.nodes.at(1).stored.hard.vote, node_id{1});
}

TEST(election, a_vote_is_sent_only_once_durable_and_is_not_granted_twice_across_a_crash) {
  cluster c(plain(false));
  (void)c.at(1).campaign();
  c.drain(1);
  while (c.deliver_one()) {
  }
  c.take(2);
  EXPECT_TRUE(c.network.empty());
  EXPECT_EQ(c.nodes.at(2).gated.size(), 1u);
  c.sync(2);
  ASSERT_EQ(c.network.size(), 1u);
  EXPECT_FALSE(c.network.front().reject);
  c.network.clear();
  c.crash(2);
  c.restart(2);
  (void)c.at(3).campaign();  // node 3 voted for node 1 in term 1 and advances to term 2
  EXPECT_EQ(c.at(2).current_term(), term{1});
  message m;
  m.type = message_type::vote;
  m.from = node_id{3};
  m.to = node_id{2};
  m.term = term{1};
  m.log_term = term{1};
  m.log_index = log_index{1};
  (void)c.at(2).step(std::move(m));
  c.drain(2);
  ASSERT_EQ(c.network.size(), 1u);
  EXPECT_TRUE(c.network.front().reject);
}

TEST(election, a_candidate_counts_its_own_vote_only_when_it_is_durable) {
  cluster c({{1}, {}, [](config& k) { k.prevote = false; }});
  (void)c.at(1).campaign();
  c.take(1);
  EXPECT_EQ(c.at(1).role(), role::candidate);
  c.sync(1);
  EXPECT_EQ(c.at(1).role(), role::leader);
}

TEST(election, a_node_with_an_outdated_log_does_not_win) {
  cluster c(plain(false));
  c.elect(1);
  c.isolate(3);
  c.propose(1, "x");
  c.settle();
  c.heal();
  (void)c.at(3).campaign();
  c.settle();
  EXPECT_NE(c.at(3).role(), role::leader);
  EXPECT_EQ(c.at(1).current_term(), term{2});  // node 1 still adopted the higher term
}

TEST(election, prevote_does_not_raise_the_term_of_a_healthy_cluster) {
  cluster c(plain(true));
  c.elect(1);
  c.isolate(3);
  c.propose(1, "x");
  for (int i = 0; i < 100; ++i) {
    c.tick(3);
    c.settle();
  }
  EXPECT_EQ(c.at(3).current_term(), term{1});
  c.heal();
  c.tick_all(3);
  EXPECT_EQ(c.at(1).role(), role::leader);
  EXPECT_EQ(c.at(3).lead(), node_id{1});
}

TEST(election, followers_of_a_live_leader_ignore_vote_requests_with_check_quorum) {
  cluster c(plain(false, true));
  c.elect(1);
  (void)c.at(3).campaign();
  c.drain(3);
  while (c.deliver_one()) {
  }
  EXPECT_EQ(c.at(1).current_term(), term{1});
  EXPECT_EQ(c.at(2).current_term(), term{1});
}

TEST(election, a_leader_that_reaches_no_quorum_steps_down_with_check_quorum) {
  cluster c(plain(true, true));
  c.elect(1);
  c.isolate(1);
  for (int i = 0; i < 20; ++i) {
    c.tick(1);
    c.settle();
  }
  EXPECT_EQ(c.at(1).role(), role::follower);
}

TEST(election, a_leader_outlasts_a_short_loss_of_its_quorum) {
  cluster c({{1, 2, 3}, {}, [](config& k) {
               k.check_quorum = true;
               k.quorum_loss_ticks = 100;
             }});
  c.elect(1);
  c.isolate(1);
  c.tick(1, 90);
  EXPECT_EQ(c.at(1).role(), role::leader);
  c.tick(1, 30);
  EXPECT_EQ(c.at(1).role(), role::follower);
}

TEST(election, takes_one_term_however_long_the_syncs_take) {
  cluster c({{1, 2, 3}, {}, [](config& k) { k.prevote = k.check_quorum = k.awaits_syncs = true; }});
  c.elect(1);
  c.crash(1);
  for (int tick = 1; tick <= 1500 && !c.leader(); ++tick)
    for (const std::uint64_t id : {2, 3}) {
      c.at(id).tick();
      if (tick % 500 == 0) c.sync(id);
      while (c.take(2) || c.take(3) || c.deliver_one()) {
      }
    }
  ASSERT_TRUE(c.leader());
  EXPECT_EQ(c.at(2).current_term(), term{2});
}

TEST(election, a_better_rank_does_not_count_while_its_disk_is_slow) {
  cluster c({{1, 2, 3}, {}, [](config& k) { k.election_rank = k.id == node_id{1} ? 0 : 1; }});
  c.elect(2);
  c.at(1).set_disk_speed({.delay_ticks = 100});
  c.tick_all(300);
  EXPECT_EQ(c.leader(), 2U);
  c.at(1).set_disk_speed({});
  c.tick_all(300);
  EXPECT_EQ(c.leader(), 1U);
}

TEST(election, heartbeats_follow_the_clock_even_if_ticks_were_skipped) {
  cluster c({{1, 2, 3}, {}, [](config& k) { k.heartbeat_ticks = 5; }});
  c.elect(1);
  const auto heartbeats = [&] {
    c.at(1).tick();
    c.take(1);
    const auto sent = std::ranges::count(c.network, message_type::heartbeat, &message::type);
    c.settle();
    return sent;
  };
  EXPECT_EQ(heartbeats(), 0);
  c.at(1).skip(3);
  EXPECT_EQ(heartbeats(), 2) << "heartbeats are due on the fifth tick";
  c.at(1).skip(1000);
  EXPECT_EQ(heartbeats(), 2);
  EXPECT_EQ(heartbeats(), 0) << "skipped ticks cause only one round of heartbeats";
}

TEST(election, timeouts_are_drawn_from_the_whole_interval_and_repeat_with_the_seed) {
  std::vector<int> seen(20, 0);
  for (std::uint64_t seed = 1; seed <= 200; ++seed) {
    std::vector<int> runs;
    for (int run = 0; run < 2; ++run) {
      cluster c({{1}, {}, [=](config& k) {
                   k.seed = seed;
                   k.prevote = false;
                 }});
      int ticks = 0;
      while (c.at(1).role() == role::follower) {
        c.tick(1);
        ++ticks;
      }
      runs.push_back(ticks);
    }
    EXPECT_EQ(runs[0], runs[1]);
    ASSERT_GE(runs[0], 10);
    ASSERT_LE(runs[0], 19);
    ++seen[static_cast<std::size_t>(runs[0])];
  }
  for (std::size_t t = 10; t <= 19; ++t) EXPECT_GT(seen[t], 0) << t;
}

TEST(election, a_learner_does_not_campaign) {
  cluster c({{1, 2}, {3}, {}});
  EXPECT_EQ(c.at(3).campaign().error(), refusal::not_promotable);
  c.tick(3, 100);
  EXPECT_EQ(c.at(3).role(), role::follower);
}

TEST(election, forget_leader_frees_the_vote) {
  cluster c(plain(true, true));
  c.elect(1);
  for (const std::uint64_t id : {2, 3}) c.at(id).forget_leader();
  c.elect(3);
  EXPECT_EQ(c.at(3).current_term(), term{2});
}

TEST(election, responses_from_unknown_peers_are_rejected) {
  cluster c(plain(true));
  message m;
  m.type = message_type::vote_resp;
  m.from = node_id{9};
  m.to = node_id{1};
  m.term = term{1};
  EXPECT_EQ(c.at(1).step(std::move(m)).error(), refusal::unknown_peer);
}

TEST(transfer, the_target_wins_although_the_others_have_a_live_leader) {
  cluster c(plain(true, true));
  c.elect(1);
  c.propose(1, "x");
  ASSERT_TRUE(c.at(1).transfer(node_id{3}));
  EXPECT_EQ(c.at(1).propose(text("y")).error(), refusal::dropped);
  c.settle();
  EXPECT_EQ(c.leader(), 3u);
  EXPECT_EQ(c.at(1).lead(), node_id{3});
}

TEST(transfer, waits_until_the_target_has_caught_up) {
  cluster c(plain(true, true));
  c.elect(1);
  c.cut(1, 3);
  c.propose(1, "x");
  c.settle();
  ASSERT_TRUE(c.at(1).transfer(node_id{3}));
  c.settle();
  EXPECT_EQ(c.leader(), 1u);
  c.heal();
  c.tick_all(2);
  EXPECT_EQ(c.leader(), 3u);
}

TEST(transfer, ends_after_an_election_timeout_and_proposals_resume) {
  cluster c(plain(true, true));
  c.elect(1);
  c.isolate(3);
  c.propose(1, "x");
  c.settle();
  ASSERT_TRUE(c.at(1).transfer(node_id{3}));
  c.tick_all(10);
  EXPECT_EQ(c.leader(), 1u);
  EXPECT_TRUE(c.at(1).propose(text("y")));
}

TEST(transfer, is_forgotten_when_the_leader_steps_down) {
  cluster c(plain(false));
  c.elect(1);
  c.isolate(2);
  ASSERT_TRUE(c.at(1).transfer(node_id{2}));
  ASSERT_EQ(c.at(1).propose(text("x")).error(), refusal::dropped);
  c.cuts.clear();
  c.network.clear();
  c.elect(3);
  ASSERT_FALSE(c.at(1).is_leader());
  c.elect(1);
  EXPECT_TRUE(c.at(1).propose(text("x")));
}

TEST(transfer, a_follower_forwards_the_request_to_the_leader) {
  cluster c(plain(true, true));
  c.elect(1);
  ASSERT_TRUE(c.at(2).transfer(node_id{2}));
  c.settle();
  EXPECT_EQ(c.leader(), 2u);
}

TEST(transfer, is_refused_without_a_leader_or_to_an_unknown_node_or_a_learner) {
  cluster c({{1, 2}, {3}, {}});
  EXPECT_EQ(c.at(2).transfer(node_id{2}).error(), refusal::no_leader);
  c.elect(1);
  EXPECT_EQ(c.at(1).transfer(node_id{9}).error(), refusal::unknown_peer);
  EXPECT_EQ(c.at(1).transfer(node_id{3}).error(), refusal::invalid);
}

// Node 1 always times out first, but its log is out of date. Without pre-vote, it deposes every
// leader.
TEST(rank, a_preferred_node_that_cannot_win_does_not_block_the_election) {
  cluster c({{1, 2, 3}, {}, [](config& k) {
               k.prevote = k.check_quorum = false;
               k.election_rank = static_cast<std::uint32_t>(k.id.value() - 1);
             }});
  c.isolate(1);
  c.elect(2);
  const auto index = c.propose(2, "x");
  c.settle();
  c.tick(1, 100);
  c.settle();
  c.heal();
  c.tick_all(300);
  EXPECT_TRUE(c.leader());
  EXPECT_GE(c.at(1).commit(), index);
}

// The same situation, but node 1 times out first because its clock runs twice as fast.
TEST(election, a_fast_clock_node_that_cannot_win_does_not_block_a_slow_one) {
  cluster c({{1, 2, 3}, {}, [](config& k) { k.prevote = k.check_quorum = false; }});
  c.elect(2);
  c.isolate(1);
  c.propose(2, "x");
  c.settle();
  c.crash(2);
  c.heal();
  for (int i = 0; i < 400 && !c.leader(); ++i) {
    c.tick(1, 2);
    c.tick(3, 1);
    c.settle();
  }
  EXPECT_EQ(c.leader(), 3U);
}

TEST(rank, the_preferred_node_leads_again_after_a_restart) {
  cluster c({.voters = {1, 2, 3}, .tune = [](config& k) {
               k.election_rank = static_cast<std::uint32_t>(k.id.value() - 1);
             }});
  c.tick_all(61);
  EXPECT_EQ(c.leader(), 1u);
  c.crash(1);
  c.tick_all(120);
  EXPECT_EQ(c.leader(), 2u) << "the node with the next best rank leads";
  c.restart(1);
  c.tick_all(60);
  EXPECT_EQ(c.leader(), 2u) << "leadership does not return immediately";
  c.tick_all(400);
  EXPECT_EQ(c.leader(), 1u);
}

}  // namespace
}  // namespace blixard::raft::test
