// Tests linearizable reads (Raft thesis, section 6.4).
#include <gtest/gtest.h>

#include "tests/unit/consensus/raft/cluster.hpp"

namespace blixard::raft::test {
namespace {

cluster_options read_options(bool lease = false) {
  return {{1, 2, 3}, {}, [=](config& c) {
            c.prevote = true;
            c.check_quorum = true;
            c.reads = lease ? read_mode::lease : read_mode::safe;
          }};
}

std::vector<std::uint64_t> contexts(const cluster& c, std::uint64_t id) {
  std::vector<std::uint64_t> out;
  for (const read_state& r : c.nodes.at(id).reads) out.push_back(r.context);
  return out;
}

TEST(reads, are_answered_with_the_commit_index_after_one_quorum_round) {
  cluster c(read_options());
  c.elect(1);
  const log_index index = c.propose(1, "x");
  c.settle();
  ASSERT_TRUE(c.at(1).read_index(7));
  c.take(1);
  EXPECT_TRUE(c.nodes.at(1).reads.empty());
  c.settle();
  ASSERT_EQ(c.nodes.at(1).reads.size(), 1u);
  EXPECT_EQ(c.nodes.at(1).reads[0], (read_state{7, index}));
}

TEST(reads, that_wait_together_share_one_round) {
  cluster c(read_options());
  c.elect(1);
  c.settle();
  for (std::uint64_t ctx = 1; ctx <= 50; ++ctx) ASSERT_TRUE(c.at(1).read_index(ctx));
  c.take(1);
  EXPECT_EQ(c.network.size(), 2u);
  c.settle();
  EXPECT_EQ(c.nodes.at(1).reads.size(), 50u);
}

TEST(reads, do_not_involve_learners_which_still_follow_the_commit_index) {
  cluster c({{1, 2, 3}, {4, 5}, [](config& one) { one.learner_ticks = one.heartbeat_ticks; }});
  c.elect(1);
  c.settle();
  ASSERT_TRUE(c.at(1).read_index(1));
  c.take(1);
  EXPECT_EQ(c.network.size(), 2u);
  c.settle();
  EXPECT_EQ(c.nodes.at(1).reads.size(), 1u);
  const log_index index = c.propose(1, "x");
  c.tick_all(20);
  EXPECT_EQ(c.at(5).commit(), index);
}

TEST(reads, on_an_isolated_leader_are_never_answered) {
  cluster c(read_options());
  c.elect(1);
  c.isolate(1);
  ASSERT_TRUE(c.at(1).read_index(1));
  c.settle();
  c.tick_all(40);
  EXPECT_TRUE(c.nodes.at(1).reads.empty());
  EXPECT_NE(c.leader(), 1u);
}

TEST(reads, do_not_accept_acknowledgements_of_earlier_rounds) {
  cluster c(read_options());
  c.elect(1);
  ASSERT_TRUE(c.at(1).read_index(1));
  c.drain(1);
  while (c.deliver_one()) {
  }
  c.drain(2);
  c.drain(3);  // the acknowledgements of the first round are in flight
  ASSERT_TRUE(c.at(1).read_index(1));
  c.drain(1);
  while (!c.network.empty() && c.network.front().type == message_type::heartbeat_resp)
    c.deliver_one();
  c.take(1);
  EXPECT_EQ(contexts(c, 1), std::vector<std::uint64_t>{})
      << "the result could be mistaken for that of the second read";
  c.settle();
  EXPECT_EQ(contexts(c, 1), std::vector<std::uint64_t>{1});
}

TEST(reads, before_the_first_commit_of_the_term_wait_for_it) {
  cluster c(read_options());
  (void)c.at(1).campaign();
  c.drop = [](const message& m) { return m.type == message_type::append; };
  c.settle();
  ASSERT_TRUE(c.at(1).is_leader());
  ASSERT_TRUE(c.at(1).read_index(1));
  c.settle();
  EXPECT_TRUE(c.nodes.at(1).reads.empty());
  c.drop = {};
  c.tick_all(2);
  ASSERT_EQ(c.nodes.at(1).reads.size(), 1u);
  EXPECT_EQ(c.nodes.at(1).reads[0].index, log_index{2});
}

TEST(reads, on_a_single_voter_wait_for_an_entry_of_its_term_and_then_need_no_round) {
  cluster c({{1}, {2}, {}});
  c.isolate(2);
  (void)c.at(1).campaign();
  c.take(1);
  c.sync(1);
  ASSERT_TRUE(c.at(1).is_leader());
  ASSERT_TRUE(c.at(1).read_index(1));
  c.take(1);
  EXPECT_TRUE(c.nodes.at(1).reads.empty());
  c.settle();
  EXPECT_EQ(contexts(c, 1), std::vector<std::uint64_t>{1});
  ASSERT_TRUE(c.at(1).read_index(2));
  c.take(1);
  EXPECT_EQ(contexts(c, 1), (std::vector<std::uint64_t>{1, 2}));
}

TEST(reads, on_a_follower_are_confirmed_by_the_leader) {
  cluster c(read_options());
  EXPECT_EQ(c.at(2).read_index(1).error(), refusal::no_leader);
  c.elect(1);
  ASSERT_TRUE(c.at(2).read_index(42));
  c.settle();
  ASSERT_EQ(c.nodes.at(2).reads.size(), 1u);
  EXPECT_EQ(c.nodes.at(2).reads[0].context, 42u);
}

TEST(reads, repeated_by_a_follower_ignore_the_response_to_the_first_request) {
  cluster c(read_options());
  c.elect(1);
  c.settle();
  ASSERT_TRUE(c.at(2).read_index(5));
  std::deque<message> held;
  c.drop = [&](const message& m) {
    if (m.type != message_type::read_index_resp) return false;
    held.push_back(m);
    return true;
  };
  c.settle();
  ASSERT_EQ(held.size(), 1u);
  c.drop = {};
  ASSERT_TRUE(c.at(2).read_index(5));
  (void)c.at(2).step(std::move(held.front()));
  c.take(2);
  EXPECT_TRUE(c.nodes.at(2).reads.empty());
  c.settle();
  EXPECT_EQ(c.nodes.at(2).reads.size(), 1u);
}

TEST(lease_reads, are_answered_immediately_while_the_lease_lasts) {
  cluster c(read_options(true));
  c.elect(1);
  c.tick_all(2);
  ASSERT_TRUE(c.at(1).read_index(1));
  c.take(1);
  EXPECT_EQ(c.nodes.at(1).reads.size(), 1u);
  c.isolate(1);
  int valid = 0;
  for (; valid < 30; ++valid) {
    c.tick(1);
    c.take(1);
    const auto before = c.nodes.at(1).reads.size();
    if (!c.at(1).read_index(100)) break;
    c.take(1);
    if (c.nodes.at(1).reads.size() == before) break;
  }
  // With an election timeout of 10 ticks and 10% drift, the lease holds while (elapsed + 1) * 1.1
  // <= 9.
  EXPECT_EQ(valid, 7);
}

// An acknowledgement does not identify which transmission of an entry it answers.
TEST(lease_reads, are_not_extended_by_a_late_acknowledgement_of_a_resent_entry) {
  cluster c(read_options(true));
  c.elect(1);
  std::vector<message> late;
  c.drop = [&](const message& m) {
    if (m.type == message_type::append_resp && m.to == node_id{1}) late.push_back(m);
    return m.type != message_type::append;
  };
  c.propose(1, "x");
  c.settle();
  ASSERT_EQ(late.size(), 2u);
  c.tick(1, 6);
  for (const std::uint64_t id : {2, 3}) {
    ASSERT_TRUE(c.at(1).report(node_id{id}, report_kind::unreachable));
    c.cut(1, id);
  }
  c.propose(1, "y");
  c.take(1);  // sends both entries, which are lost
  c.tick(1, 3);
  for (message& m : late) ASSERT_TRUE(c.at(1).step(std::move(m)));
  c.nodes.at(1).reads.clear();
  ASSERT_TRUE(c.at(1).read_index(1));
  c.take(1);
  EXPECT_TRUE(c.nodes.at(1).reads.empty()) << "the acknowledged append was sent nine ticks ago";
}

TEST(lease_reads, expire_when_the_leader_skips_ticks) {
  cluster c(read_options(true));
  c.elect(1);
  c.tick_all(2);
  const auto read = [&](std::uint64_t context) {
    c.nodes.at(1).reads.clear();
    EXPECT_TRUE(c.at(1).read_index(context));
    c.take(1);
    return c.nodes.at(1).reads;
  };
  ASSERT_EQ(read(1).size(), 1u);
  EXPECT_TRUE(read(2).at(0).by_lease);
  c.at(1).skip(10);  // as if the process had been suspended
  EXPECT_TRUE(read(3).empty());
  EXPECT_TRUE(c.at(1).is_leader()) << "skipped ticks do not fire timers";
  c.settle();
  ASSERT_EQ(c.nodes.at(1).reads.size(), 1u);
  EXPECT_FALSE(c.nodes.at(1).reads[0].by_lease);
}

TEST(lease_reads, skipped_ticks_do_not_shorten_a_followers_promise) {
  cluster c(read_options(true));
  c.elect(1);
  c.tick_all(2);
  c.isolate(1);
  // Node 2's clock jumps. By node 1's clock, node 2 may have just received a heartbeat.
  c.at(2).skip(100);
  (void)c.at(3).campaign();
  c.settle();
  EXPECT_FALSE(c.at(3).is_leader());
}

// Only node 1 uses lease reads. Each response states how long the follower promises not to vote, so
// the leader does not depend on how the other nodes are configured.
cluster_options leases_on_1_only(std::uint32_t promised_by_the_others) {
  cluster_options o = read_options();
  o.tune = [=, tune = o.tune](config& k) {
    tune(k);
    if (k.id == node_id{1}) k.reads = read_mode::lease;
    k.promise_ticks = k.id == node_id{1} ? 0 : promised_by_the_others;
  };
  return o;
}

TEST(lease_reads, require_a_promise_from_the_followers) {
  cluster c(leases_on_1_only(0));
  c.elect(1);
  c.tick_all(2);
  ASSERT_TRUE(c.at(1).read_index(1));
  c.take(1);
  EXPECT_TRUE(c.nodes.at(1).reads.empty());
  c.settle();
  ASSERT_EQ(c.nodes.at(1).reads.size(), 1u) << "the read falls back to a quorum round";
  EXPECT_FALSE(c.nodes.at(1).reads[0].by_lease);
}

TEST(lease_reads, last_as_long_as_the_followers_promise_regardless_of_their_read_mode) {
  cluster c(leases_on_1_only(6));
  c.elect(1);
  c.tick_all(2);
  c.isolate(1);
  int valid = 0;
  for (;; ++valid) {
    c.tick(1);
    c.nodes.at(1).reads.clear();
    ASSERT_TRUE(c.at(1).read_index(100));
    c.take(1);
    if (c.nodes.at(1).reads.empty()) break;
  }
  // The promise lasts 6 ticks, and the first may come immediately: (elapsed + 1) * 1.1 <= 5.
  EXPECT_EQ(valid, 3);
}

TEST(lease_reads, bind_a_restarted_follower_to_any_promise_of_a_previous_incarnation) {
  cluster_options o = read_options();
  o.tune = [tune = o.tune](config& k) {
    tune(k);
    k.promise_ticks = 5;
    k.restart_hold_ticks = 8;
  };
  cluster c(o);
  c.elect(1);
  c.isolate(1);
  c.crash(2);
  c.restart(2);
  c.tick(3, 12);  // node 3 times out and campaigns
  c.tick(2, 7);
  (void)c.at(3).campaign();
  c.settle();
  EXPECT_FALSE(c.at(3).is_leader());
  c.tick(2);
  (void)c.at(3).campaign();
  c.settle();
  EXPECT_TRUE(c.at(3).is_leader());
}

TEST(lease_reads, are_disabled_for_the_term_once_a_leadership_transfer_starts) {
  cluster c(read_options(true));
  c.elect(1);
  c.tick_all(2);
  c.drop = [](const message& m) { return m.type == message_type::timeout_now; };
  ASSERT_TRUE(c.at(1).transfer(node_id{2}));
  c.take(1);
  c.nodes.at(1).reads.clear();
  ASSERT_TRUE(c.at(1).read_index(1));
  c.take(1);
  EXPECT_TRUE(c.nodes.at(1).reads.empty());
  c.settle();
  EXPECT_EQ(c.nodes.at(1).reads.size(), 1u);
}

TEST(lease_reads, bind_followers_that_restart_or_campaign_early) {
  cluster_options o = read_options(true);
  const auto tune = o.tune;
  o.tune = [tune](config& k) {
    tune(k);
    k.prevote = false;
  };
  cluster c(o);
  c.elect(1);
  c.tick_all(2);
  c.isolate(1);
  c.crash(2);
  c.restart(2);
  (void)c.at(3).campaign();  // node 3 forgets its leader
  c.settle();
  EXPECT_FALSE(c.at(3).is_leader()) << "node 2 may have promised not to vote before it restarted";
  (void)c.at(2).campaign();
  c.settle();
  EXPECT_FALSE(c.at(2).is_leader()) << "node 3 has promised not to vote";
  c.tick(2, 10);
  c.tick(3, 10);
  (void)c.at(3).campaign();
  c.settle();
  EXPECT_TRUE(c.at(3).is_leader());
}

}  // namespace
}  // namespace blixard::raft::test
