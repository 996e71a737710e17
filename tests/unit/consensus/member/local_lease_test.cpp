// Tests a node's own lease: which node may grant it, when it starts, and when the node must not
// request one.
#include "runtime/consensus/member/local_lease.hpp"

#include <gtest/gtest.h>

namespace blixard::consensus {
namespace {

constexpr std::uint64_t s = 1'000'000'000;
constexpr node_id leader_id{2}, other{3};

struct leaseholder {
  local_lease lease{{.usual_ns = 6 * s, .renew_ns = s}};

  explicit leaseholder(bool old_lease_is_valid = true) { lease.begin(7, old_lease_is_valid); }
  [[nodiscard]] std::optional<std::uint64_t> granted(const local_lease::grant& g) {
    return lease.granted(g, 11 * s);
  }
};

TEST(local_lease, starts_when_the_node_sent_the_request) {
  leaseholder n;
  ASSERT_TRUE(n.lease.should_request(leader_id, 10 * s));
  EXPECT_EQ(n.granted({leader_id, 7, 10 * s, 6 * s}), 16 * s);
}

TEST(local_lease, accepts_only_a_grant_that_matches_the_leader_request_and_incarnation) {
  leaseholder n;
  ASSERT_TRUE(n.lease.should_request(leader_id, 10 * s));
  EXPECT_FALSE(n.granted({other, 7, 10 * s, 6 * s}));
  EXPECT_FALSE(n.granted({leader_id, 7, 9 * s, 6 * s}));
  EXPECT_FALSE(n.granted({leader_id, 6, 10 * s, 6 * s}));
}

TEST(local_lease, is_not_requested_while_vms_run_that_may_have_failed_over) {
  leaseholder n(false);
  EXPECT_FALSE(n.lease.should_request(leader_id, 10 * s));
  n.lease.stale_vms_stopped();
  EXPECT_TRUE(n.lease.should_request(leader_id, 10 * s));
}

TEST(local_lease, is_requested_at_once_from_a_new_leader) {
  leaseholder n;
  ASSERT_TRUE(n.lease.should_request(leader_id, 10 * s));
  EXPECT_FALSE(n.lease.should_request(leader_id, 10 * s + 1));
  EXPECT_TRUE(n.lease.should_request(other, 10 * s + 1));
}

TEST(local_lease, repeats_an_unanswered_request_quickly_until_the_lease_has_expired) {
  leaseholder n;
  ASSERT_TRUE(n.lease.should_request(leader_id, 10 * s));
  ASSERT_TRUE(n.granted({leader_id, 7, 10 * s, 6 * s}));
  const auto requests_between = [&n](std::uint64_t from, std::uint64_t to) {
    int count = 0;
    for (auto now = from; now < to; now += s / 100)
      count += n.lease.should_request(leader_id, now) ? 1 : 0;
    return count;
  };
  EXPECT_EQ(requests_between(10 * s, 11 * s), 0);
  EXPECT_EQ(requests_between(11 * s, 16 * s), 25);
  EXPECT_EQ(requests_between(16 * s, 21 * s), 5);
}

TEST(local_lease, is_extended_only_when_the_node_is_stopping) {
  leaseholder n;
  ASSERT_TRUE(n.lease.should_request(leader_id, 10 * s));
  EXPECT_EQ(n.granted({leader_id, 7, 10 * s, 60 * s}), 16 * s);
  n.lease.accept_longer_lease();
  EXPECT_EQ(n.granted({leader_id, 7, 10 * s, 60 * s}), 70 * s);
}

}  // namespace
}  // namespace blixard::consensus
