// Claims about the leader's table of node leases.
#include "runtime/state/core/lease_table.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace blixard::state {
namespace {

constexpr std::uint64_t duration = 600;
constexpr std::uint64_t margin = 200;
constexpr node_id n1{1};

constexpr log_index last{40};  // of the leader's log when it was elected

struct lease_table_of_one : ::testing::Test {
  void knows(std::uint64_t incarnation, std::uint64_t now = 0, bool down = false) {
    table.set_nodes({{n1, incarnation, down}}, now);
  }
  /// Whether the node is told to be expired at that moment.
  bool expires(std::uint64_t now) { return !table.take_expired(now, last).empty(); }

  lease_table table{duration, margin};
};

TEST_F(lease_table_of_one, a_new_leader_assumes_that_every_lease_was_granted_just_before) {
  knows(5);
  table.lead(1000, last);
  EXPECT_FALSE(expires(1000 + duration + margin - 1));
  EXPECT_TRUE(expires(1000 + duration + margin));
  EXPECT_FALSE(expires(1000 + duration + margin)) << "it is told once";
  table.retry(n1);
  EXPECT_TRUE(expires(1000 + duration + margin)) << "nobody heard it";
}

TEST_F(lease_table_of_one, a_new_leader_declares_nobody_down_before_it_knows_what_was_promised) {
  knows(5);
  table.lead(1000, last);
  EXPECT_TRUE(table.take_expired(5000, log_index{last.value() - 1}).empty());
  EXPECT_FALSE(table.take_expired(5000, last).empty());
}

TEST_F(lease_table_of_one, grants_go_to_the_registered_life_and_put_the_end_off) {
  knows(5);
  table.lead(1000, last);
  EXPECT_EQ(table.grant(n1, 4, 1500), 0U);
  EXPECT_EQ(table.grant(node_id{2}, 5, 1500), 0U);
  EXPECT_EQ(table.grant(n1, 5, 1500), duration);
  EXPECT_FALSE(expires(1500 + duration + margin - 1));
  EXPECT_TRUE(expires(1500 + duration + margin));
}

TEST_F(lease_table_of_one, who_was_told_to_have_expired_gets_nothing_more_in_that_life) {
  knows(5);
  table.lead(1000, last);
  ASSERT_TRUE(expires(2000));
  EXPECT_EQ(table.grant(n1, 5, 2000), 0U);
  knows(6, 2100);
  EXPECT_EQ(table.grant(n1, 6, 2100), duration);
}

TEST_F(lease_table_of_one, nobody_gets_one_while_nodes_of_a_former_cluster_may_have_theirs) {
  table.set_nodes({{node_id{}, 1}, {n1, 5}}, 0);
  table.lead(1000, last);
  EXPECT_EQ(table.grant(n1, 5, 1500), 0U);
  const auto ended = table.take_expired(1000 + duration + margin, last);
  ASSERT_EQ(ended.size(), 1U) << "who asks is there";
  EXPECT_EQ(ended.front().id, node_id{});
  EXPECT_EQ(table.grant(n1, 5, 1900), 0U) << "that is not decided yet";
  knows(5, 1900);
  EXPECT_EQ(table.grant(n1, 5, 1900), duration);
}

TEST_F(lease_table_of_one, a_new_life_gets_the_whole_time_for_its_first_renewal) {
  knows(5);
  table.lead(1000, last);
  ASSERT_TRUE(expires(2000));
  knows(5, 2100, true);
  EXPECT_FALSE(expires(3000)) << "it is down already";
  knows(6, 3100);
  EXPECT_FALSE(expires(3100));
  EXPECT_FALSE(expires(3100 + duration + margin - 1));
  EXPECT_TRUE(expires(3100 + duration + margin)) << "it never asked";
}

// ---------------------------------------------------------------- planned restarts

constexpr std::uint64_t planned_ns = 10 * duration;
constexpr std::uint64_t planned_over = planned_ns + 10 * margin;  // clocks drift ten times as long

struct lease_of_a_node_that_restarts : lease_table_of_one {
  void may_hold(std::uint64_t incarnation, std::uint64_t lease, std::uint64_t now = 0) {
    table.set_nodes({{n1, incarnation, false, lease}}, now);
  }
};

TEST_F(lease_of_a_node_that_restarts, is_as_long_as_the_state_says_and_is_waited_for) {
  may_hold(5, planned_ns);
  table.lead(1000, last);
  EXPECT_EQ(table.grant(n1, 5, 1500), planned_ns);
  EXPECT_FALSE(expires(1500 + planned_over - 1));
  EXPECT_TRUE(expires(1500 + planned_over));
}

TEST_F(lease_of_a_node_that_restarts, is_waited_for_by_a_new_leader_from_its_own_election) {
  may_hold(5, planned_ns);
  table.lead(1000, last);
  EXPECT_FALSE(expires(1000 + planned_over - 1));
  EXPECT_TRUE(expires(1000 + planned_over));
}

TEST_F(lease_of_a_node_that_restarts, is_waited_for_where_the_leader_hears_of_it_later) {
  knows(5);
  table.lead(1000, last);
  may_hold(5, planned_ns, 1100);  // committed before it was elected, applied after that
  EXPECT_FALSE(expires(1100 + planned_over - 1));
  EXPECT_TRUE(expires(1100 + planned_over));
}

TEST_F(lease_of_a_node_that_restarts, is_waited_for_also_when_its_next_life_has_a_shorter_one) {
  may_hold(5, planned_ns);
  table.lead(1000, last);
  ASSERT_EQ(table.grant(n1, 5, 1500), planned_ns);
  may_hold(6, 0, 1600);
  EXPECT_EQ(table.grant(n1, 6, 1600), duration);
  EXPECT_FALSE(expires(1500 + planned_over - 1));
  EXPECT_TRUE(expires(1500 + planned_over));
}

}  // namespace
}  // namespace blixard::state
