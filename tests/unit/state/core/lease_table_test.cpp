// Tests the leader's table of node leases.
#include "runtime/state/core/lease_table.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace blixard::state {
namespace {

constexpr std::uint64_t duration = 600;
constexpr std::uint64_t margin = 200;
constexpr node_id n1{1};

constexpr log_index last{40};  // the leader's last log index at its election

struct single_node_lease_table : ::testing::Test {
  void set_node(std::uint64_t incarnation, std::uint64_t now = 0, bool down = false) {
    table.set_nodes({{n1, incarnation, down}}, now);
  }
  /// Returns true if the table reports the node's lease as expired at `now`.
  bool expires(std::uint64_t now) { return !table.take_expired(now, last).empty(); }

  lease_table table{duration, margin};
};

TEST_F(single_node_lease_table,
       a_new_leader_assumes_that_every_lease_was_granted_just_before_its_election) {
  set_node(5);
  table.lead(1000, last);
  EXPECT_FALSE(expires(1000 + duration + margin - 1));
  EXPECT_TRUE(expires(1000 + duration + margin));
  EXPECT_FALSE(expires(1000 + duration + margin)) << "an expiry is reported only once";
  table.retry(n1);
  EXPECT_TRUE(expires(1000 + duration + margin)) << "retry() reports the expiry again";
}

TEST_F(single_node_lease_table, a_new_leader_expires_no_lease_until_it_has_applied_its_log) {
  set_node(5);
  table.lead(1000, last);
  EXPECT_TRUE(table.take_expired(5000, log_index{last.value() - 1}).empty());
  EXPECT_FALSE(table.take_expired(5000, last).empty());
}

TEST_F(single_node_lease_table,
       only_the_registered_incarnation_gets_a_grant_which_extends_the_lease) {
  set_node(5);
  table.lead(1000, last);
  EXPECT_EQ(table.grant(n1, 4, 1500), 0U);
  EXPECT_EQ(table.grant(node_id{2}, 5, 1500), 0U);
  EXPECT_EQ(table.grant(n1, 5, 1500), duration);
  EXPECT_FALSE(expires(1500 + duration + margin - 1));
  EXPECT_TRUE(expires(1500 + duration + margin));
}

TEST_F(single_node_lease_table, an_expired_incarnation_gets_no_further_grants) {
  set_node(5);
  table.lead(1000, last);
  ASSERT_TRUE(expires(2000));
  EXPECT_EQ(table.grant(n1, 5, 2000), 0U);
  set_node(6, 2100);
  EXPECT_EQ(table.grant(n1, 6, 2100), duration);
}

TEST_F(single_node_lease_table,
       no_lease_is_granted_while_nodes_of_a_former_cluster_may_still_hold_one) {
  table.set_nodes({{node_id{}, 1}, {n1, 5}}, 0);
  table.lead(1000, last);
  EXPECT_EQ(table.grant(n1, 5, 1500), 0U);
  const auto ended = table.take_expired(1000 + duration + margin, last);
  ASSERT_EQ(ended.size(), 1U) << "a node that requests a lease is alive and does not expire";
  EXPECT_EQ(ended.front().id, node_id{});
  EXPECT_EQ(table.grant(n1, 5, 1900), 0U) << "the expiry is not committed yet";
  set_node(5, 1900);
  EXPECT_EQ(table.grant(n1, 5, 1900), duration);
}

TEST_F(single_node_lease_table, a_new_incarnation_gets_a_full_lease_period_for_its_first_renewal) {
  set_node(5);
  table.lead(1000, last);
  ASSERT_TRUE(expires(2000));
  set_node(5, 2100, true);
  EXPECT_FALSE(expires(3000)) << "the node is already down";
  set_node(6, 3100);
  EXPECT_FALSE(expires(3100));
  EXPECT_FALSE(expires(3100 + duration + margin - 1));
  EXPECT_TRUE(expires(3100 + duration + margin)) << "the node never requested a lease";
}

// ---------------------------------------------------------------- planned restarts

constexpr std::uint64_t planned_ns = 10 * duration;
// a lease ten times as long needs ten times the margin for clock drift
constexpr std::uint64_t planned_expiry = planned_ns + 10 * margin;

struct planned_restart_lease : single_node_lease_table {
  void set_node_with_lease(std::uint64_t incarnation, std::uint64_t lease, std::uint64_t now = 0) {
    table.set_nodes({{n1, incarnation, false, lease}}, now);
  }
};

TEST_F(planned_restart_lease, lasts_as_long_as_the_replicated_state_specifies) {
  set_node_with_lease(5, planned_ns);
  table.lead(1000, last);
  EXPECT_EQ(table.grant(n1, 5, 1500), planned_ns);
  EXPECT_FALSE(expires(1500 + planned_expiry - 1));
  EXPECT_TRUE(expires(1500 + planned_expiry));
}

TEST_F(planned_restart_lease, is_counted_from_the_election_by_a_new_leader) {
  set_node_with_lease(5, planned_ns);
  table.lead(1000, last);
  EXPECT_FALSE(expires(1000 + planned_expiry - 1));
  EXPECT_TRUE(expires(1000 + planned_expiry));
}

TEST_F(planned_restart_lease, is_honoured_if_the_leader_applies_it_after_its_election) {
  set_node(5);
  table.lead(1000, last);
  set_node_with_lease(5, planned_ns, 1100);  // committed before the election, applied after it
  EXPECT_FALSE(expires(1100 + planned_expiry - 1));
  EXPECT_TRUE(expires(1100 + planned_expiry));
}

TEST_F(planned_restart_lease, is_honoured_even_if_the_next_incarnation_has_a_shorter_lease) {
  set_node_with_lease(5, planned_ns);
  table.lead(1000, last);
  ASSERT_EQ(table.grant(n1, 5, 1500), planned_ns);
  set_node_with_lease(6, 0, 1600);
  EXPECT_EQ(table.grant(n1, 6, 1600), duration);
  EXPECT_FALSE(expires(1500 + planned_expiry - 1));
  EXPECT_TRUE(expires(1500 + planned_expiry));
}

}  // namespace
}  // namespace blixard::state
