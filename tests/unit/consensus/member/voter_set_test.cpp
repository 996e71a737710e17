// Tests the choice of voters: there are no more than configured, they are spread over zones and
// hosts, and an unresponsive voter is replaced.
#include "runtime/consensus/member/voter_set.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>

namespace blixard::consensus {
namespace {

using raft::conf_op;
using raft::peer_status;
using ::testing::IsEmpty;
using ::testing::UnorderedElementsAre;

/// A cluster led by node 1, with the zone and host of each member.
struct cluster {
  voter_set desired{.wanted = 5, .slots = {}};
  conf_state conf;
  std::map<node_id, peer_status> peers;

  void add(std::uint64_t id, bool votes, std::uint64_t zone = 0, std::uint64_t host = 0) {
    const node_id n{id};
    (votes ? conf.voters : conf.learners).push_back(n);
    desired.slots.push_back({n, zone, host});
    peer_status p;
    p.id = n;
    p.state = raft::progress_state::replicate;
    p.match = log_index{100};
    p.recent_active = true;
    p.learner = !votes;
    peers[n] = p;
  }
  peer_status& at(std::uint64_t id) { return peers.at(node_id{id}); }
  /// Returns the next membership change: "+4" promotes node 4 to voter, "-2" demotes node 2.
  [[nodiscard]] std::vector<std::string> change() const {
    std::vector<peer_status> seen;
    for (const auto& [id, p] : peers) seen.push_back(p);
    std::vector<std::string> out;
    for (const auto& c : next_change(desired, conf, seen, node_id{1}, log_index{90}).changes)
      out.push_back((c.op == conf_op::voter ? "+" : "-") + to_string(c.node));
    return out;
  }
};

TEST(voter_set, in_a_small_cluster_all_members_vote_once_they_have_caught_up) {
  cluster c;
  c.add(1, true);
  for (const std::uint64_t id : {2, 3, 4}) c.add(id, false);
  c.at(3).match = log_index{10};
  EXPECT_THAT(c.change(), UnorderedElementsAre("+2", "+4"));
  c.at(2).recent_active = false;
  c.at(4).recovering = true;
  EXPECT_THAT(c.change(), IsEmpty());
}

TEST(voter_set, in_a_large_cluster_only_the_configured_number_vote) {
  cluster c;
  c.add(1, true);
  for (std::uint64_t id = 2; id <= 9; ++id) c.add(id, false);
  EXPECT_THAT(c.change(), UnorderedElementsAre("+2", "+3", "+4", "+5"));
  c.desired.wanted = 3;
  EXPECT_THAT(c.change(), UnorderedElementsAre("+2", "+3"));
}

TEST(voter_set, surplus_voters_are_demoted_but_never_the_leader) {
  cluster c;
  for (std::uint64_t id = 1; id <= 7; ++id) c.add(id, true);
  c.at(3).recent_active = false;
  EXPECT_THAT(c.change(), UnorderedElementsAre("-3", "-7"))
      << "the unresponsive voter is demoted first";
  c.desired.wanted = 1;
  EXPECT_THAT(c.change(), UnorderedElementsAre("-2", "-3", "-4", "-5", "-6", "-7"));
}

TEST(voter_set, an_unresponsive_voter_is_replaced_if_a_learner_is_ready) {
  cluster c;
  for (std::uint64_t id = 1; id <= 5; ++id) c.add(id, true);
  c.at(4).recent_active = false;
  EXPECT_THAT(c.change(), IsEmpty());
  c.add(6, false);
  EXPECT_THAT(c.change(), UnorderedElementsAre("+6", "-4"));
}

TEST(voter_set, is_spread_over_zones_and_then_over_hosts) {
  cluster c;
  c.desired.wanted = 3;
  c.add(1, true, 1, 10);
  c.add(2, false, 1, 20);
  c.add(3, false, 2, 30);
  c.add(4, false, 2, 30);
  c.add(5, false, 3, 50);
  EXPECT_THAT(c.change(), UnorderedElementsAre("+3", "+5"));

  cluster hosts;
  hosts.desired.wanted = 3;
  hosts.add(1, true, 0, 10);
  hosts.add(2, true, 0, 10);
  hosts.add(3, true, 0, 30);
  EXPECT_THAT(hosts.change(), IsEmpty());
  hosts.add(4, false, 0, 30);
  EXPECT_THAT(hosts.change(), IsEmpty()) << "node 4 would not improve the spread";
  hosts.add(5, false, 0, 50);
  EXPECT_THAT(hosts.change(), UnorderedElementsAre("+5", "-2"));
}

TEST(voter_set, a_witness_stays_a_voter) {
  cluster c;
  c.desired.wanted = 3;
  for (std::uint64_t id = 1; id <= 5; ++id) c.add(id, true);
  c.at(5).witness = c.at(4).witness = true;
  EXPECT_THAT(c.change(), UnorderedElementsAre("-2", "-3"));
}

}  // namespace
}  // namespace blixard::consensus
