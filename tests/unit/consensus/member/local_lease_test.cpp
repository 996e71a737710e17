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
  [[nodiscard]] std::optional<std::uint64_t> granted(const local_lease::grant& g) const {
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

TEST(local_lease, is_extended_only_when_the_node_is_stopping) {
  leaseholder n;
  ASSERT_TRUE(n.lease.should_request(leader_id, 10 * s));
  EXPECT_EQ(n.granted({leader_id, 7, 10 * s, 60 * s}), 16 * s);
  n.lease.accept_longer_lease();
  EXPECT_EQ(n.granted({leader_id, 7, 10 * s, 60 * s}), 70 * s);
}

}  // namespace
}  // namespace blixard::consensus
