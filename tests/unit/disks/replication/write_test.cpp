// Tests how the relay handles a guest's writes and flushes, depending on the state of the remote
// replicas.
#include "tests/unit/disks/replication/rig.hpp"

namespace blixard::replication {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using ::testing::UnorderedElementsAre;

TEST(replica_write, waits_for_an_in_sync_replica_to_acknowledge) {
  auto r = rig::running();
  r->write(3, {7, 2}, r.now());
  const auto sent = r.take_actions();
  ASSERT_EQ(sent.size(), 1U);
  EXPECT_EQ(sent[0].what, kind::forward);
  EXPECT_EQ(sent[0].op, 3U);
  EXPECT_EQ(sent[0].replica, remote_id);
  r->answered(remote_id, 3, r.now());
  EXPECT_THAT(r.answers(), ElementsAre(3));
}

TEST(replica_write, waits_for_both_of_two_in_sync_replicas) {
  auto r = rig::running(3);
  r->flush(0, r.now());
  const auto sent = r.take_actions(kind::flush);
  ASSERT_EQ(sent.size(), 2U);
  r->flushed(third_id, sent[1].last_write, r.now());
  EXPECT_THAT(r.answers(), IsEmpty());
  r->flushed(remote_id, sent[0].last_write, r.now());
  EXPECT_THAT(r.answers(), ElementsAre(0));
}

TEST(replica_write, waits_until_the_cluster_has_marked_a_lost_replica_out) {
  auto r = rig::running();
  r->write(0, {1, 1}, r.now());
  r->lost(remote_id, "gone", r.now());
  r->write(1, {2, 1}, r.now());
  r->flush(2, r.now());
  EXPECT_EQ(r.mode_of(remote_id), mode::held);
  EXPECT_THAT(r.answers(), IsEmpty());
  r.finish_jobs();  // writes the stamps
  EXPECT_TRUE(r.proposes(change::out, remote_id));

  r.decide_state(remote_id, replica_state::out);
  EXPECT_EQ(r.mode_of(remote_id), mode::out_of_date);
  EXPECT_THAT(r.answers(), UnorderedElementsAre(0, 1, 2));
  r->write(3, {3, 1}, r.now());
  r->flush(4, r.now());
  EXPECT_THAT(r.answers(), ElementsAre(3, 4))
      << "the write is tracked for resynchronisation and does not wait";
}

TEST(replica_write, a_replica_that_does_not_reply_for_two_seconds_is_lost) {
  auto r = rig::running();
  r->write(0, {1, 1}, r.now());
  r.advance(silence_ms - 1);
  EXPECT_EQ(r.mode_of(remote_id), mode::mirroring);
  EXPECT_LE(r->wake_ms(), r.now() + 1);
  r.advance(1);
  EXPECT_EQ(r.mode_of(remote_id), mode::held);
  EXPECT_EQ(r.why(remote_id), "it does not answer");
  EXPECT_EQ(r.take_actions(kind::hang_up).size(), 1U);
}

TEST(replica_write, a_replica_without_pending_requests_may_be_silent) {
  auto r = rig::running();
  r.advance(100 * silence_ms);
  EXPECT_EQ(r.mode_of(remote_id), mode::mirroring);
}

TEST(replica_write, a_busy_replica_that_sends_keepalives_gets_more_time) {
  auto r = rig::running();
  r->flush(0, r.now());
  for (std::uint64_t passed = 0; passed + 500 < stuck_ms; passed += 500) {
    r.advance(500);
    r->keepalive(remote_id, r.now());
  }
  EXPECT_EQ(r.mode_of(remote_id), mode::mirroring);
  r.advance(500);
  EXPECT_EQ(r.mode_of(remote_id), mode::held);
}

TEST(replica_write, waits_for_the_cluster_if_a_replica_is_lost_just_after_in_sync_was_proposed) {
  auto r = rig::out_of_date(0b1);
  r.catch_up();
  ASSERT_TRUE(r.proposes(change::in_sync, remote_id));
  r->lost(remote_id, "gone", r.now());
  r->write(0, {1, 1}, r.now());
  EXPECT_THAT(r.answers(), IsEmpty()) << "the cluster may already have marked the replica in sync";
  r.finish_jobs();
  EXPECT_TRUE(r.proposes(change::out, remote_id));
  r.decide_state(remote_id, replica_state::out);
  EXPECT_THAT(r.answers(), ElementsAre(0));
}

TEST(replica_write, does_not_wait_for_a_replica_that_the_cluster_has_removed) {
  auto r = rig::running();
  r->write(0, {1, 1}, r.now());
  r.decide([](decision& d) { d.replicas.pop_back(); });
  EXPECT_THAT(r.answers(), ElementsAre(0));
}

}  // namespace
}  // namespace blixard::replication
