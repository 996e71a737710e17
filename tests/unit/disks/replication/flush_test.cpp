// Tests which flushes the relay sends to a synchronous replica, and which ones the guest's flush
// may share.
#include "tests/unit/disks/replication/rig.hpp"

namespace blixard::replication {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

/// Replays a sequence of writes ('w') and flushes ('F'). Returns the sequence with 'S' in place of
/// each write that a flush is expected to follow.
std::string syncs(std::string_view sequence) {
  flush_predictor r;
  std::string out;
  for (const char c : sequence) {
    if (c == 'F') r.flushed();
    out += c == 'w' && r.wrote() ? 'S' : c;
  }
  return out;
}

TEST(flush_predictor, predicts_a_repeating_pattern) {
  EXPECT_EQ(syncs("wFwFwFwFwF"), "wFwFwFwFSF");
  EXPECT_EQ(syncs("wwwFwFwwwFwFwwwFwF"), "wwwFwFwwwFwFwwSFSF");
}

TEST(flush_predictor, predicts_nothing_without_a_repeating_pattern) {
  EXPECT_EQ(syncs("wFwwFwwwFwwwwFwwwwwF"), "wFwwFwwwFwwwwFwwwwwF");
  EXPECT_EQ(syncs("wwwwwwwwwwww"), "wwwwwwwwwwww");
  std::string many;
  for (int i = 0; i < 5; ++i) many.append(flush_predictor::writes_max + 1, 'w').push_back('F');
  EXPECT_EQ(syncs(many), many);
}

void complete_flushes(rig& r) {
  for (const auto& a : r.take_actions(kind::flush)) r->flushed(a.replica, a.last_write, r.now());
}

/// Returns a rig whose guest has flushed after each write for long enough to be predicted.
rig with_rhythm(std::uint64_t lag_ms = 0) {
  auto r = rig::running(2, 1'000, lag_ms);
  for (int i = 0; i < 4; ++i) {
    r->write(0, {1, 1}, r.now());
    if (lag_ms == 0) r->answered(remote_id, 0, r.now());
    r->flush(0, r.now());
    complete_flushes(r);
  }
  r.take_actions();
  return r;
}

/// Sends a write as op 0, and returns the flush that follows it.
action write_with_early_flush(rig& r) {
  r->write(0, {2, 1}, r.now());
  const auto sent = r.take_actions();
  EXPECT_THAT(sent, ElementsAre(::testing::Field(&action::what, kind::forward),
                                ::testing::Field(&action::what, kind::flush)));
  r->answered(remote_id, 0, r.now());
  EXPECT_THAT(r.answers(), ElementsAre(0));
  return sent.back();
}

TEST(replica_flush, waits_for_a_predicted_flush_instead_of_sending_another) {
  auto r = with_rhythm();
  const auto early = write_with_early_flush(r);
  r->flush(1, r.now());
  EXPECT_THAT(r.take_actions(), IsEmpty());
  r->flushed(remote_id, early.last_write, r.now());
  EXPECT_THAT(r.answers(), ElementsAre(1));
}

TEST(replica_flush, needs_no_replica_once_the_predicted_flush_is_complete) {
  auto r = with_rhythm();
  r->flushed(remote_id, write_with_early_flush(r).last_write, r.now());
  r->flush(1, r.now());
  EXPECT_THAT(r.answers(), ElementsAre(1));
  EXPECT_THAT(r.take_actions(), IsEmpty());
}

TEST(replica_flush, does_not_share_a_flush_that_precedes_an_acknowledged_write) {
  auto r = with_rhythm();
  const auto early = write_with_early_flush(r);
  r->write(0, {3, 1}, r.now());
  r->flush(1, r.now());
  EXPECT_THAT(r.take_actions(kind::flush), IsEmpty()) << "that write is not acknowledged yet";
  r->answered(remote_id, 0, r.now());
  r->flush(2, r.now());
  r->flushed(remote_id, early.last_write, r.now());
  EXPECT_THAT(r.answers(), ElementsAre(0, 1));
  complete_flushes(r);
  EXPECT_THAT(r.answers(), ElementsAre(2));
}

TEST(replica_flush, waits_for_the_cluster_if_the_predicted_flush_is_lost) {
  auto r = with_rhythm();
  write_with_early_flush(r);
  r->lost(remote_id, "gone", r.now());
  r->flush(1, r.now());
  EXPECT_THAT(r.answers(), IsEmpty());
  r.finish_jobs();  // writes the stamps
  r.decide_state(remote_id, replica_state::out);
  EXPECT_THAT(r.answers(), ElementsAre(1));
}

TEST(replica_flush, is_sent_again_on_the_next_connection) {
  auto r = with_rhythm();
  write_with_early_flush(r);
  r->lost(remote_id, "gone", r.now());
  r.finish_jobs();
  r.decide_state(remote_id, replica_state::out);
  r.advance(10'000);
  r.connect(remote_id, complete_stamp(5));
  r.catch_up();
  ASSERT_EQ(r.mode_of(remote_id), mode::mirroring);
  r->flush(1, r.now());
  EXPECT_THAT(r.answers(), IsEmpty());
  complete_flushes(r);
  EXPECT_THAT(r.answers(), ElementsAre(1));
}

TEST(replica_flush, a_reply_to_a_flush_that_was_never_sent_is_ignored) {
  auto r = with_rhythm();
  const auto early = write_with_early_flush(r);
  r->flush(1, r.now());
  r->flushed(remote_id, early.last_write + 1, r.now());
  EXPECT_THAT(r.answers(), IsEmpty());
}

TEST(replica_flush, a_shutdown_is_clean_after_predicted_flushes_that_overlapped) {
  auto r = with_rhythm();
  const auto first = write_with_early_flush(r);
  r->flush(1, r.now());
  const auto second = write_with_early_flush(r);
  r->flushed(remote_id, first.last_write, r.now());
  r->flushed(remote_id, second.last_write, r.now());
  r->flush(1, r.now());
  r->ended(true, r.now());
  r.finish_jobs();
  EXPECT_TRUE(r.proposes(change::close));
}

TEST(replica_flush, is_not_predicted_for_an_asynchronous_replica) {
  auto r = with_rhythm(1'000);
  r->write(0, {2, 1}, r.now());
  EXPECT_THAT(r.take_actions(kind::flush), IsEmpty());
}

}  // namespace
}  // namespace blixard::replication
