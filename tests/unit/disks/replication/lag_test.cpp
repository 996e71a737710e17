// Tests replicas that are allowed to lag: when the guest's writes are acknowledged, and what the
// replica must have when the VM stops.
#include "runtime/disks/replication/send_order.hpp"
#include "tests/unit/disks/replication/rig.hpp"

namespace blixard::replication {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

constexpr std::uint64_t lag_ms = 10'000;

/// The guest is running, and the replica on node 2 is allowed to lag.
struct lag : ::testing::Test {
  rig r = rig::running(2, 10'000, lag_ms);

  /// Returns the job numbers of the writes that were forwarded to the replica.
  std::vector<std::uint32_t> sent() {
    std::vector<std::uint32_t> numbers;
    for (const auto& a : r.take_actions(kind::forward)) {
      EXPECT_TRUE(a.late);
      numbers.push_back(a.job);
    }
    return numbers;
  }
};

TEST_F(lag, a_write_and_a_flush_are_acknowledged_immediately_and_still_sent) {
  r->write(0, {1, 1}, r.now());
  r->flush(1, r.now());
  EXPECT_THAT(r.answers(), ElementsAre(0, 1));
  EXPECT_EQ(sent().size(), 2U);
}

TEST_F(lag, the_guest_waits_when_the_oldest_write_nears_the_lag_limit_until_it_arrives) {
  r->write(0, {1, 1}, r.now());
  r.answers();
  for (int n = 0; n < 8; ++n) {  // the replica's node stays responsive
    r.advance(1'000);
    r->keepalive(remote_id, r.now());
  }
  r->write(1, {2, 1}, r.now());
  EXPECT_THAT(r.answers(), IsEmpty());
  const auto numbers = sent();
  ASSERT_EQ(numbers.size(), 2U);
  r->arrived(remote_id, numbers[0], r.now());
  EXPECT_THAT(r.answers(), ElementsAre(1));
}

// Otherwise a guest that fails over to this replica could lose writes that were acknowledged long
// ago.
TEST_F(lag, a_replica_that_exceeds_the_lag_limit_is_marked_out) {
  r->write(0, {1, 1}, r.now());
  ASSERT_THAT(r.answers(), ElementsAre(0));
  for (std::uint64_t passed = 0; passed < lag_ms; passed += 1'000) {
    EXPECT_EQ(r.mode_of(remote_id), mode::mirroring);
    r.advance(1'000);
    r->keepalive(remote_id, r.now());  // the replica's node stays responsive
    r.finish_jobs();
  }
  r->tick(r.now());
  EXPECT_EQ(r.mode_of(remote_id), mode::held);
  r.finish_jobs();
  EXPECT_TRUE(r.proposes(change::out, remote_id));
}

TEST_F(lag, a_slow_replica_that_makes_progress_slows_the_guest_down_for_a_limited_time) {
  const auto began = r.now();
  for (std::uint32_t n = 0; n < 100; ++n) r->write(0, {n, 1}, r.now());
  for (const auto number : sent()) {
    r.advance(1'000);
    if (r.mode_of(remote_id) != mode::mirroring) break;
    r->arrived(remote_id, number, r.now());
  }
  EXPECT_EQ(r.now() - began, lag_ms + stuck_ms);
}

TEST_F(lag, a_write_that_a_slow_local_drive_completes_late_waits_for_the_replica) {
  r->write(0, {1, 1}, r.now());
  r->write(1, {2, 1}, r.now());
  ASSERT_THAT(r.answers(), ElementsAre(0, 1));
  const auto numbers = sent();
  EXPECT_TRUE(r->may_acknowledge(0, r.now()));
  for (int n = 0; n < 8; ++n) {
    r.advance(1'000);
    r->keepalive(remote_id, r.now());
  }
  EXPECT_FALSE(r->may_acknowledge(1, r.now()));
  for (const auto number : numbers) r->arrived(remote_id, number, r.now());
  EXPECT_THAT(r.answers(), ElementsAre(1));
}

TEST_F(lag, writes_in_flight_are_limited) {
  std::uint32_t done = 0;
  for (std::uint32_t n = 0; n < 2 * late_ranges_max; ++n) {
    r->write(0, {n, 1}, r.now());
    if (r.answers().empty()) break;
    ++done;
  }
  EXPECT_EQ(done, late_ranges_max);
}

TEST_F(lag, all_writes_that_a_lost_replica_missed_are_resynchronised) {
  r->write(0, {1, 1}, r.now());
  r->write(1, {5, 1}, r.now());
  r.take_actions();
  r->lost(remote_id, "gone", r.now());
  r->write(2, {9, 1}, r.now());
  EXPECT_THAT(r.answers(), IsEmpty()) << "the cluster still considers the replica in sync";
  r.finish_jobs();
  ASSERT_TRUE(r.proposes(change::out, remote_id));
  r.decide_state(remote_id, replica_state::out);
  EXPECT_THAT(r.answers(), ElementsAre(2));
  r.advance(1'000);
  r.connect(remote_id, complete_stamp(6));
  std::uint64_t copied = 0;
  for (const auto& s : r.catch_up()) copied += s.count;
  EXPECT_GE(copied, 3U);
}

TEST_F(lag, a_stop_is_clean_only_once_the_replica_has_synced_all_writes) {
  r->write(0, {1, 1}, r.now());
  const auto numbers = sent();
  r->ended(true, r.now());
  r.finish_jobs();
  EXPECT_FALSE(r->wanted());
  EXPECT_FALSE(r->is_finished());
  r->arrived(remote_id, numbers[0], r.now());
  const auto done = r.finish_jobs();
  EXPECT_EQ(std::ranges::count(done, kind::sync, &action::what), 1);
  EXPECT_TRUE(r.proposes(change::close));
}

TEST_F(lag, after_a_kill_the_acknowledged_writes_are_delivered_and_the_disks_stay_open) {
  r->write(0, {1, 1}, r.now());
  const auto numbers = sent();
  r->ended(false, r.now());
  EXPECT_FALSE(r->is_finished());
  EXPECT_EQ(r->drained_opener(), 0U);
  EXPECT_FALSE(r->wanted());
  r->arrived(remote_id, numbers[0], r.now());
  r.finish_jobs();
  EXPECT_TRUE(r->is_finished());
  EXPECT_EQ(r->drained_opener(), own_opener);
  EXPECT_FALSE(r->wanted());
}

TEST_F(lag, a_replica_that_is_lost_after_a_kill_must_be_out_of_date_before_the_disks_are_drained) {
  r->write(0, {1, 1}, r.now());
  r->ended(false, r.now());
  r->lost(remote_id, "reset", r.now());
  r.finish_jobs();
  EXPECT_EQ(r->drained_opener(), 0U);
  EXPECT_TRUE(r.proposes(change::out, remote_id));
  r.decide_state(remote_id, replica_state::out);
  EXPECT_EQ(r->drained_opener(), own_opener);
}

TEST_F(lag, a_replica_that_lags_can_be_read_behind_its_writes) {
  r->write(0, {1, 1}, r.now());
  EXPECT_TRUE(r->can_read_from(remote_id, {1, 1}));
}

TEST(send_order, requests_after_a_flush_are_sent_only_once_the_flush_is_acknowledged) {
  send_order<int> order;
  order.put(1, false);
  order.put(2, true);
  order.put(3, false);
  EXPECT_EQ(order.next(), 1);
  EXPECT_EQ(order.next(), 2);
  EXPECT_EQ(order.next(), std::nullopt);
  order.flushed();
  EXPECT_EQ(order.next(), 3);
  EXPECT_EQ(order.next(), std::nullopt);
}

}  // namespace
}  // namespace blixard::replication
