// Tests the verification of in-sync replicas: what counts as a difference, and what a verification
// must not change.
#include <functional>

#include "tests/unit/disks/replication/rig.hpp"

namespace blixard::replication {
namespace {

using compare_function = std::function<verify_result(const action&, bool guest_paused)>;

rig asked_to_verify(node_id repair_from = {}, std::uint64_t lag_ms = 0) {
  auto r = rig::running(2, 1'000, lag_ms);
  r.decide([&](decision& d) {
    d.verify = 9;
    d.repair_from = repair_from;
  });
  return r;
}

verify_result with_checksums(verify_result seen) {
  seen.local = 11;
  seen.remote = (seen.differ & 1) != 0 ? 13 : 11;
  return seen;
}

bool has_result(rig& r) { return r->wanted() && !r->wanted()->found.empty(); }

/// Runs the verification until it has a result or the replica is not in sync. Returns how often the
/// guest was paused.
int verify_with(rig& r, const compare_function& compare_ranges) {
  int pauses = 0;
  bool guest_paused = false;
  for (int n = 0; n < 1'000 && !has_result(r) && r.mode_of(remote_id) == mode::mirroring; ++n) {
    const auto all = r.take_actions();
    if (all.empty()) r.advance(100);
    for (const auto& a : all) {
      if (a.what == kind::verify)
        r->verify_finished(a.job, with_checksums(compare_ranges(a, guest_paused)), r.now());
      if (a.what == kind::resume_guest) guest_paused = false;
      if (a.what != kind::pause_guest) continue;
      guest_paused = true;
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
verify_result corrupt_range(const action& a, bool /*guest_paused*/) {
  return {.differ = bit_of(a, 700)};
}

TEST(replica_verify, skips_the_holes_that_both_files_have) {
  auto r = asked_to_verify();
  std::vector<std::uint64_t> firsts;
  verify_with(r, [&](const action& a, bool) {
    firsts.push_back(a.ranges.first);
    return verify_result{.holes = a.ranges.first == 0 ? 900U : 0};
  });
  EXPECT_THAT(firsts, ::testing::ElementsAre(0, 964));
  EXPECT_TRUE(has_result(r));
}

TEST(replica_verify, reads_equal_replicas_once_and_never_pauses_the_guest) {
  auto r = asked_to_verify();
  std::uint64_t read = 0;
  EXPECT_EQ(verify_with(
                r, [&](const action& a, bool) { return read += a.ranges.count, verify_result{}; }),
            0);
  EXPECT_EQ(read, 1'000U);
  EXPECT_THAT(r->wanted()->found, ::testing::ElementsAre(finding{.node = remote_id}));
}

TEST(replica_verify, a_difference_counts_only_if_it_remains_while_the_guest_is_paused) {
  auto r = asked_to_verify();
  const auto busy_and_corrupt_ranges = [](const action& a, bool guest_paused) {
    return verify_result{.differ = bit_of(a, 700) | (guest_paused ? 0 : bit_of(a, 5))};
  };
  EXPECT_EQ(verify_with(r, busy_and_corrupt_ranges), 1);
  EXPECT_THAT(r->wanted()->found,
              ::testing::ElementsAre(finding{.node = remote_id, .differing = 1, .first = 700}));
  EXPECT_EQ(r.mode_of(remote_id), mode::mirroring);
}

TEST(replica_verify, does_not_pause_a_guest_that_is_being_migrated) {
  auto r = asked_to_verify();
  r->suppress_pauses(true, r.now());
  EXPECT_EQ(verify_with(r, corrupt_range), 0);
  r->suppress_pauses(false, r.now());
  EXPECT_EQ(verify_with(r, corrupt_range), 1);
}

TEST(replica_verify, a_pause_waits_only_briefly_for_a_lagging_replica) {
  auto r = asked_to_verify({}, 5'000);
  while (r.take_actions(kind::pause_guest).empty()) {
    for (const auto& a : r.take_actions(kind::verify))
      r->verify_finished(a.job, corrupt_range(a, false), r.now());
    r.advance(100);
  }
  r->write(0, {700, 1}, r.now());
  const auto late = r.take_actions(kind::forward).at(0).job;
  r->paused(r.now());
  EXPECT_TRUE(r.take_actions(kind::verify).empty());
  r->arrived(remote_id, late, r.now());
  const auto recheck = r.take_actions(kind::verify).at(0);
  r.advance(250);
  EXPECT_EQ(r.take_actions(kind::resume_guest).size(), 1U);
  r->verify_finished(recheck.job, corrupt_range(recheck, false), r.now());
  verify_with(r, [](const action&, bool) { return verify_result{}; });
  EXPECT_EQ(r->wanted()->found.at(0).differing, 0U)
      << "that result arrived after the guest had resumed";
}

TEST(replica_verify, limits_the_number_of_differences_and_of_pauses) {
  auto r = asked_to_verify();
  const auto all = [](const action& a, bool) {
    return verify_result{.differ = ~0ULL >> (64 - a.ranges.count)};
  };
  EXPECT_EQ(verify_with(r, all), int{differences_max / pause_ranges_max});
  EXPECT_EQ(r->wanted()->found[0].differing, differences_max);
  EXPECT_TRUE(r->wanted()->found[0].more);
}

TEST(replica_verify, a_read_that_hangs_does_not_mark_the_replica_out) {
  auto r = asked_to_verify();
  ASSERT_EQ(r.take_actions(kind::verify).size(), 1U);
  r.advance(10 * stuck_ms);
  EXPECT_EQ(r.mode_of(remote_id), mode::mirroring);
}

TEST(replica_verify, a_repair_rewrites_only_the_ranges_that_differ) {
  auto r = asked_to_verify(local_id);
  verify_with(r, corrupt_range);
  EXPECT_THAT(r.take_actions(kind::mark_changed),
              ::testing::ElementsAre(::testing::Field(&action::ranges, range_run{700, 1})));
  r.finish_jobs();
  ASSERT_TRUE(r.proposes(change::out, remote_id)) << "an in-sync replica is never overwritten";
  r.decide_state(remote_id, replica_state::out);
  ASSERT_TRUE(has_result(r));
  EXPECT_TRUE(r->wanted()->found[0].repaired);
  r.connect(remote_id, complete_stamp(6));
  EXPECT_THAT(r.catch_up(), ::testing::ElementsAre(range_run{700, 1}));
}

TEST(replica_verify, does_not_repair_from_another_node_or_from_an_unreadable_file) {
  auto moved = asked_to_verify(remote_id);
  verify_with(moved, corrupt_range);
  EXPECT_EQ(moved.mode_of(remote_id), mode::mirroring);
  auto r = asked_to_verify(local_id);
  verify_with(r, [](const action& a, bool) {
    return verify_result{.differ = bit_of(a, 700), .unreadable_locally = a.ranges.first == 0};
  });
  EXPECT_EQ(r.mode_of(remote_id), mode::mirroring);
  EXPECT_EQ(r->wanted()->unreadable, 1U);
}

}  // namespace
}  // namespace blixard::replication
