// Tests the verification of in-sync replicas: what counts as a difference, and what a verification
// must not change.
#include <functional>

#include "tests/unit/disks/replication/rig.hpp"

namespace blixard::replication {
namespace {

using eyes = std::function<sight(const action&, bool is_still)>;

rig asked_to_verify(node_id repair_from = {}, std::uint64_t lag_ms = 0) {
  auto r = rig::running(2, 1'000, lag_ms);
  r.decide([&](decision& d) {
    d.verify = 9;
    d.repair_from = repair_from;
  });
  return r;
}

bool has_result(rig& r) { return r->wanted() && !r->wanted()->found.empty(); }

/// Runs the verification until it has a result or the replica is not in sync. Returns how often the
/// guest was paused.
int verify_with(rig& r, const eyes& see) {
  int pauses = 0;
  bool is_still = false;
  for (int n = 0; n < 1'000 && !has_result(r) && r.mode_of(there) == mode::in_step; ++n) {
    const auto all = r.look();
    if (all.empty()) r.pass(100);
    for (const auto& a : all) {
      if (a.what == kind::verify) r->looked(a.job, see(a, is_still), r.now());
      if (a.what == kind::go_on) is_still = false;
      if (a.what != kind::pause_guest) continue;
      is_still = true;
      ++pauses;
      r->paused(r.now());
    }
  }
  return pauses;
}

std::uint64_t bit_of(const action& a, std::uint64_t range) {
  const bool has_it = range >= a.ranges.first && range < a.ranges.end();
  return has_it ? std::uint64_t{1} << (range - a.ranges.first) : 0;
}
sight rotten(const action& a, bool /*guest_paused*/) { return {.differ = bit_of(a, 700)}; }

TEST(replica_verify, reads_equal_replicas_once_and_never_pauses_the_guest) {
  auto r = asked_to_verify();
  std::uint64_t read = 0;
  EXPECT_EQ(verify_with(r, [&](const action& a, bool) { return read += a.ranges.count, sight{}; }),
            0);
  EXPECT_EQ(read, 1'000U);
  EXPECT_THAT(r->wanted()->found, ::testing::ElementsAre(finding{.node = there}));
}

TEST(replica_verify, a_difference_counts_only_if_it_remains_while_the_guest_is_paused) {
  auto r = asked_to_verify();
  const auto hot_and_rotten = [](const action& a, bool is_still) {
    return sight{.differ = bit_of(a, 700) | (is_still ? 0 : bit_of(a, 5))};
  };
  EXPECT_EQ(verify_with(r, hot_and_rotten), 1);
  EXPECT_THAT(r->wanted()->found,
              ::testing::ElementsAre(finding{.node = there, .differing = 1, .first = 700}));
  EXPECT_EQ(r.mode_of(there), mode::in_step);
}

TEST(replica_verify, does_not_pause_a_guest_that_is_being_migrated) {
  auto r = asked_to_verify();
  r->spare_guest(true, r.now());
  EXPECT_EQ(verify_with(r, rotten), 0);
  r->spare_guest(false, r.now());
  EXPECT_EQ(verify_with(r, rotten), 1);
}

TEST(replica_verify, a_pause_waits_only_briefly_for_a_lagging_replica) {
  auto r = asked_to_verify({}, 5'000);
  while (r.look(kind::pause_guest).empty()) {
    for (const auto& a : r.look(kind::verify)) r->looked(a.job, rotten(a, false), r.now());
    r.pass(100);
  }
  r->write(0, {700, 1}, r.now());
  const auto late = r.look(kind::forward).at(0).job;
  r->paused(r.now());
  EXPECT_TRUE(r.look(kind::verify).empty());
  r->arrived(there, late, r.now());
  const auto sure = r.look(kind::verify).at(0);
  r.pass(250);
  EXPECT_EQ(r.look(kind::go_on).size(), 1U);
  r->looked(sure.job, rotten(sure, false), r.now());
  verify_with(r, [](const action&, bool) { return sight{}; });
  EXPECT_EQ(r->wanted()->found.at(0).differing, 0U)
      << "that result arrived after the guest had resumed";
}

TEST(replica_verify, limits_the_number_of_differences_and_of_pauses) {
  auto r = asked_to_verify();
  const auto all = [](const action& a, bool) {
    return sight{.differ = ~0ULL >> (64 - a.ranges.count)};
  };
  EXPECT_EQ(verify_with(r, all), int{differences_max / still_ranges_max});
  EXPECT_EQ(r->wanted()->found[0].differing, differences_max);
  EXPECT_TRUE(r->wanted()->found[0].more);
}

TEST(replica_verify, a_read_that_hangs_does_not_mark_the_replica_out) {
  auto r = asked_to_verify();
  ASSERT_EQ(r.look(kind::verify).size(), 1U);
  r.pass(10 * stuck_ms);
  EXPECT_EQ(r.mode_of(there), mode::in_step);
}

TEST(replica_verify, a_repair_rewrites_only_the_ranges_that_differ) {
  auto r = asked_to_verify(here);
  verify_with(r, rotten);
  r.finish_jobs();
  ASSERT_TRUE(r.wants(change::out, there)) << "an in-sync replica is never overwritten";
  r.decide_state(there, copy_state::out);
  ASSERT_TRUE(has_result(r));
  EXPECT_TRUE(r->wanted()->found[0].repaired);
  r.connect(there, complete_stamp(6));
  EXPECT_THAT(r.catch_up(), ::testing::ElementsAre(stretch{700, 1}));
}

TEST(replica_verify, does_not_repair_from_another_node_or_from_an_unreadable_file) {
  auto moved = asked_to_verify(there);
  verify_with(moved, rotten);
  EXPECT_EQ(moved.mode_of(there), mode::in_step);
  auto r = asked_to_verify(here);
  verify_with(r, [](const action& a, bool) {
    return sight{.differ = bit_of(a, 700), .unreadable_here = a.ranges.first == 0};
  });
  EXPECT_EQ(r.mode_of(there), mode::in_step);
  EXPECT_EQ(r->wanted()->unreadable, compare_ranges_max);
}

}  // namespace
}  // namespace blixard::replication
