// Tests witnesses: voters that store the index and term of each entry, but not its payload.
#include <gtest/gtest.h>

#include <algorithm>

#include "tests/unit/consensus/raft/cluster.hpp"

namespace blixard::raft::test {
namespace {

// Nodes 1 and 2 store data, and node 3 is the witness.
cluster_options two_and_a_witness() {
  return {.voters = {1, 2, 3},
          .learners = {},
          .tune = [](config& k) { k.prevote = k.check_quorum = false; },
          .sync_first = false,
          .witnesses = {3}};
}

TEST(witness, receives_indexes_and_terms_but_no_payloads) {
  cluster c(two_and_a_witness());
  c.elect(1);
  const log_index index = c.propose(1, "payload");
  c.settle();
  EXPECT_EQ(c.at(3).commit(), index);
  EXPECT_EQ(c.at(3).log().at(index).term, c.at(1).log().at(index).term);
  EXPECT_TRUE(c.at(3).log().at(index).data.empty());
  EXPECT_EQ(c.texts(2), std::vector<std::string>{"payload"});
}

TEST(witness, receives_configuration_changes_in_full) {
  cluster c(two_and_a_witness());
  c.elect(1);
  ASSERT_TRUE(c.at(1).propose_conf(change(conf_op::learner, 4)));
  c.settle();
  EXPECT_EQ(c.at(3).configuration().learners, ids({4}));
}

TEST(witness, forms_a_commit_quorum_with_the_leader) {
  cluster c(two_and_a_witness());
  c.elect(1);
  c.isolate(2);
  const log_index index = c.propose(1, "x");
  c.settle();
  EXPECT_EQ(c.at(1).commit(), index);
}

TEST(witness, votes_but_not_for_a_log_that_is_behind_its_own) {
  cluster c(two_and_a_witness());
  c.elect(1);
  c.isolate(2);
  c.propose(1, "only on 1, its term on 3");
  c.settle();
  c.crash(1);
  c.heal();
  // Node 2 lacks a committed entry and must not win. The witness prevents it.
  ASSERT_TRUE(c.at(2).campaign());
  c.settle();
  EXPECT_FALSE(c.at(2).is_leader());
  c.restart(1);
  c.elect(1);
  c.crash(1);
  c.tick_all(60);
  EXPECT_TRUE(c.at(2).is_leader()) << "elected with the witness's vote";
  EXPECT_EQ(c.texts(2), std::vector<std::string>{"only on 1, its term on 3"});
}

TEST(witness, never_campaigns) {
  cluster c(two_and_a_witness());
  c.crash(1);
  c.crash(2);
  EXPECT_EQ(c.at(3).campaign().error(), refusal::not_promotable);
  c.tick(3, 500);
  EXPECT_EQ(c.at(3).role(), role::follower);
}

TEST(witness, cannot_be_the_target_of_a_leadership_transfer) {
  cluster c(two_and_a_witness());
  c.elect(1);
  EXPECT_EQ(c.at(1).transfer(node_id{3}).error(), refusal::invalid);
}

// Nodes 2 and 3 are witnesses, so they form a majority without any data.
TEST(witness, acknowledgements_do_not_commit_an_entry_whose_data_is_on_no_disk) {
  cluster c({.voters = {1, 2, 3},
             .learners = {},
             .tune = [](config& k) { k.prevote = k.check_quorum = false; },
             .sync_first = false,
             .witnesses = {2, 3}});
  c.elect(1);
  c.settle();
  const log_index before = c.at(1).commit();
  const log_index index = c.propose(1, "payload");
  c.take(1);
  while (c.deliver_one()) {
  }
  for (const std::uint64_t id : {2, 3}) c.drain(id);
  while (c.deliver_one()) {
  }
  EXPECT_EQ(c.at(1).commit(), before) << "the payload exists only in the leader's memory";
  c.settle();
  EXPECT_EQ(c.at(1).commit(), index);
}

// Otherwise the witness would record an entry whose data no node has, and would refuse to vote for
// node 1 again.
TEST(witness, receives_an_entry_only_once_it_is_durable_on_the_leader) {
  cluster c(two_and_a_witness());
  c.elect(1);
  c.isolate(2);
  c.settle();
  const log_index index = c.propose(1, "lost");
  c.take(1);
  while (c.deliver_one()) {
  }
  c.drain(3);
  EXPECT_LT(c.at(3).log().last(), index);
  c.crash(1);
  c.restart(1);
  c.elect(1);
  EXPECT_TRUE(c.at(1).is_leader()) << "elected with the witness's vote";
}

// The removed node must not be the only one that has the data of a committed entry.
TEST(witness, a_change_that_leaves_no_node_with_the_data_is_refused) {
  cluster c(two_and_a_witness());
  c.elect(1);
  c.isolate(2);
  c.propose(1, "only on 1");
  c.settle();
  c.heal();
  c.cut(1, 2);
  const auto refused = c.at(1).propose_conf(change(conf_op::remove, 1));
  ASSERT_TRUE(refused);
  EXPECT_EQ(c.at(1).log().at(*refused).kind, entry_kind::normal);
  c.heal();
  c.tick_all(3);
  const auto taken = c.at(1).propose_conf(change(conf_op::remove, 1));
  ASSERT_TRUE(taken);
  EXPECT_EQ(c.at(1).log().at(*taken).kind, entry_kind::conf);
}

TEST(witness, a_removed_leader_waits_for_a_follower_that_stores_data) {
  cluster c(two_and_a_witness());
  c.elect(1);
  c.settle();
  c.drop = [](const message& m) { return m.to == node_id{2}; };
  const auto removal = c.at(1).propose_conf(change(conf_op::remove, 1));
  ASSERT_TRUE(removal);
  ASSERT_EQ(c.at(1).log().at(*removal).kind, entry_kind::conf);
  c.settle();
  EXPECT_LT(c.at(1).commit(), *removal)
      << "node 1 and the witness form a quorum, but node 1 is being removed";
  c.drop = {};
  c.tick_all(5);
  EXPECT_FALSE(c.at(1).is_leader());
  EXPECT_FALSE(c.at(2).configuration().contains(node_id{1}));
  c.tick_all(60);
  EXPECT_TRUE(c.at(2).is_leader());
}

TEST(witness, gets_a_snapshot_without_data) {
  cluster c({.voters = {1, 2}});
  c.elect(1);
  c.propose(1, "x");
  c.settle();
  c.snapshot_and_compact(1);
  std::size_t snapshots = 0;
  c.drop = [&](const message& m) {
    if (m.type != message_type::snapshot) return false;
    ++snapshots;
    EXPECT_EQ(m.to, node_id{3});
    EXPECT_GT(m.snapshot->index, log_index{1});
    EXPECT_TRUE(m.snapshot->data.empty());
    return false;
  };
  c.add_blank(3);
  ASSERT_TRUE(c.at(1).propose_conf(change(conf_op::witness, 3)));
  c.settle();
  c.tick_all(5);
  EXPECT_GT(snapshots, 0u);
  EXPECT_TRUE(c.at(3).is_witness());
  EXPECT_EQ(c.at(3).commit(), c.at(1).commit());
  const auto status = c.at(1).status();
  const auto seen = std::ranges::find(status.peers, node_id{3}, &peer_status::id);
  ASSERT_NE(seen, status.peers.end());
  EXPECT_TRUE(seen->witness);
}

}  // namespace
}  // namespace blixard::raft::test
