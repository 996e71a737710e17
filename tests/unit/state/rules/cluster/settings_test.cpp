// Tests the cluster-wide settings (`cluster set`).
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::fixture;

struct settings : ::testing::Test {
  fixture f;
  void SetUp() override {
    auto n = fixture::node_of(1, 64);
    n.set_level(limits::level);
    ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
    pb::Command c;
    c.mutable_cluster_level()->set_level(testing::tested_level());
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  pb::Answer set_voters(std::uint32_t n) {
    pb::Command c;
    c.mutable_cluster_set()->set_voters(n);
    return f.run(c);
  }
};

TEST_F(settings, the_number_of_voters_defaults_to_five_and_must_be_odd) {
  EXPECT_EQ(f.sm.voters_wanted(), 5u);
  EXPECT_EQ(code_of(set_voters(3)), errc::ok);
  EXPECT_EQ(f.sm.voters_wanted(), 3u);
  for (const std::uint32_t n : {0, 4, 11}) {
    const auto refused = set_voters(n);
    EXPECT_EQ(code_of(refused), errc::invalid_argument);
    EXPECT_EQ(refused.message(), std::to_string(n) + " voters: an odd number up to 9 is needed");
  }
  EXPECT_EQ(f.sm.voters_wanted(), 3u);
}

TEST_F(settings,
       a_longer_failover_time_applies_immediately_and_a_shorter_one_from_the_next_incarnation) {
  const auto set = [&](std::uint32_t seconds) {
    pb::Command c;
    c.mutable_cluster_set()->set_failover_after_seconds(seconds);
    return code_of(f.run(c));
  };
  if (testing::tested_level() < 2) {
    EXPECT_EQ(set(60), errc::unsupported);
    return;
  }
  EXPECT_EQ(f.sm.failover_after_seconds(), 8U);
  for (const std::uint32_t seconds : {0, 7, 601}) EXPECT_EQ(set(seconds), errc::invalid_argument);
  EXPECT_EQ(set(60), errc::ok);
  EXPECT_EQ(f.sm.failover_after_seconds(), 60U);
  EXPECT_EQ(f.node(1).lease_seconds(), 45U);
  EXPECT_EQ(set(8), errc::ok);
  EXPECT_EQ(f.node(1).lease_seconds(), 45U) << "the node may still hold the longer lease";
  auto next = fixture::node_of(1, 64);
  next.set_level(limits::level);
  next.set_incarnation(2);
  ASSERT_EQ(code_of(f.register_node(next)), errc::ok);
  EXPECT_EQ(f.node(1).lease_seconds(), 0U);
  EXPECT_EQ(f.sm.voters_wanted(), 5U) << "other settings are unchanged";
}

TEST_F(settings, are_stored_in_snapshots) {
  set_voters(7);
  state::machine other;
  const auto bytes = f.sm.view().encode({cluster_id{1}, {}});
  ASSERT_TRUE(other.load(bytes.bytes()));
  EXPECT_EQ(other.voters_wanted(), 7u);
}

}  // namespace
}  // namespace blixard::state
