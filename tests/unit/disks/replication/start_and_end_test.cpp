// Tests which replica a VM may start from, and the state in which the replicas are left when the VM
// stops.
#include "tests/unit/disks/replication/rig.hpp"

namespace blixard::replication {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using states = std::vector<replica_state>;

TEST(replica_start, the_guest_starts_once_the_cluster_has_recorded_the_disks_as_open) {
  rig r(states{replica_state::in_sync, replica_state::in_sync});
  r.take_actions();
  r.connect(remote_id, complete_stamp(5));
  EXPECT_FALSE(r->wanted()) << "the stamps must be written first";
  for (const auto& a : r.finish_jobs()) EXPECT_EQ(a.mark.generation, 6U);
  ASSERT_TRUE(r.proposes(change::open));
  EXPECT_THAT(r->wanted()->stamped, ElementsAre(local_id, remote_id));
  EXPECT_FALSE(r.saw(kind::begin));
  r.decide_open();
  EXPECT_EQ(r.take_actions(kind::begin).size(), 1U);
  EXPECT_EQ(r.mode_of(remote_id), mode::mirroring);
}

TEST(replica_start, disks_opened_by_another_guard_must_be_opened_again) {
  rig r(states{replica_state::in_sync});
  r.finish_jobs();
  r.decide([](decision& d) {
    d.open = true;
    d.opener = own_opener + 1;
  });
  EXPECT_FALSE(r.saw(kind::begin));
  r.finish_jobs();
  EXPECT_TRUE(r.proposes(change::open));
}

TEST(replica_start, waits_two_seconds_for_an_unreachable_in_sync_replica) {
  rig r(states{replica_state::in_sync, replica_state::in_sync});
  r.advance(silence_ms - 1);
  r.finish_jobs();
  EXPECT_FALSE(r->wanted());
  r.advance(1);
  r.finish_jobs();
  EXPECT_TRUE(r.proposes(change::out, remote_id));
  r.decide_state(remote_id, replica_state::out);
  r.finish_jobs();
  EXPECT_TRUE(r.proposes(change::open));
}

TEST(replica_start, does_not_wait_for_other_replicas_after_an_unclean_stop) {
  rig r(states{replica_state::in_sync, replica_state::in_sync}, true);
  r.connect(remote_id, complete_stamp(5));
  r.finish_jobs();
  ASSERT_TRUE(r.proposes(change::open));
  EXPECT_THAT(r->wanted()->stamped, ElementsAre(local_id))
      << "the remote replica will be marked out";
  r.decide_open();
  EXPECT_EQ(r.mode_of(remote_id), mode::out_of_date);
  EXPECT_EQ(rig::ranges_of(r.finish_jobs(), kind::compare), 1'000U);
}

TEST(replica_start, an_outdated_remote_replica_is_marked_out) {
  for (const auto old : {complete_stamp(4), partial_stamp(5), stamp{}}) {
    rig r(states{replica_state::in_sync, replica_state::in_sync});
    r.take_actions();
    r.connect(remote_id, old);
    r.finish_jobs();
    EXPECT_TRUE(r.proposes(change::out, remote_id));
    EXPECT_THAT(r.why(remote_id), ::testing::HasSubstr("backup"));
  }
}

TEST(replica_start, a_replica_stays_in_sync_if_it_connects_while_another_is_marked_out) {
  rig r(states(3, replica_state::in_sync));
  r.connect(third_id, stamp{});
  r.finish_jobs();
  ASSERT_TRUE(r.proposes(change::out, third_id));
  r.connect(remote_id, complete_stamp(5));
  EXPECT_EQ(r.mode_of(remote_id), mode::mirroring) << r.why(remote_id);
}

TEST(replica_start, an_outdated_local_replica_is_marked_out_and_no_stamp_is_written) {
  for (const auto old : {complete_stamp(4), partial_stamp(5), stamp{}}) {
    rig r(states{replica_state::in_sync, replica_state::in_sync}, false, 5, 1'000, old);
    EXPECT_TRUE(r.proposes(change::out, local_id));
    EXPECT_THAT(r.finish_jobs(), IsEmpty());
  }
}

TEST(replica_start, never_starts_from_a_partly_resynchronised_replica_even_if_it_is_the_only_one) {
  rig r(states{replica_state::in_sync}, false, 5, 1'000, partial_stamp(5));
  r.advance(60'000);
  r.finish_jobs();
  EXPECT_FALSE(r->wanted());
  EXPECT_THAT(r.why(local_id), ::testing::HasSubstr("partly resynchronised"));
  r.recover_cluster();
  r.finish_jobs();
  EXPECT_FALSE(r->wanted());
}

TEST(replica_start, a_new_disk_needs_no_stamp) {
  rig r(states{replica_state::in_sync, replica_state::in_sync}, false, 0, 1'000, {});
  r.take_actions();
  r.connect(remote_id, {});
  r.finish_jobs();
  EXPECT_TRUE(r.proposes(change::open));
}

TEST(replica_start, after_recovery_waits_until_all_replicas_have_reported_their_stamps) {
  rig r(states{replica_state::in_sync, replica_state::in_sync}, false, 5, 1'000,
        complete_stamp(9, 11));
  r.recover_cluster();
  r.advance(60'000);
  r.finish_jobs();
  EXPECT_FALSE(r->wanted());
  EXPECT_THAT(r.why(local_id), ::testing::HasSubstr("may be newer"));
  r.connect(remote_id, complete_stamp(10, 10));
  r.finish_jobs();
  EXPECT_TRUE(r.proposes(change::open)) << "the remote stamp's generation was never committed";
}

TEST(replica_start, after_recovery_yields_to_a_newer_replica) {
  rig r(states{replica_state::in_sync, replica_state::in_sync}, false, 5, 1'000,
        complete_stamp(9, 11));
  r.recover_cluster();
  r.connect(remote_id, complete_stamp(9, 13));
  r.finish_jobs();
  EXPECT_TRUE(r.proposes(change::out, local_id));
}

TEST(replica_start, after_recovery_a_partly_resynchronised_replica_is_never_the_newest) {
  rig r(states{replica_state::in_sync, replica_state::in_sync}, false, 5, 1'000,
        complete_stamp(9, 11));
  r.recover_cluster();
  r.connect(remote_id, partial_stamp(12));
  r.finish_jobs();
  EXPECT_TRUE(r.proposes(change::open));
}

TEST(replica_start, a_shortened_replica_yields_to_a_complete_one_but_not_to_a_lost_one) {
  const stamp shortened{5, stamp::condition::shortened, 11};
  const auto yields = [](stamp local, stamp remote) {
    rig r(states{replica_state::in_sync, replica_state::in_sync}, false, 5, 1'000, local);
    r.recover_cluster();
    r.connect(remote_id, remote);
    r.finish_jobs();
    return r.proposes(change::out, local_id);
  };
  EXPECT_TRUE(yields(shortened, complete_stamp(5, 9)));
  EXPECT_FALSE(yields(shortened, {}));
  EXPECT_TRUE(yields({}, shortened));
}

/// Returns the stamp of a replica restored from a backup: the stamp was written for a different
/// file.
stamp restored_stamp(std::uint64_t generation, std::uint64_t basis) {
  return {generation, stamp::condition::restored, basis};
}

TEST(replica_start, a_restored_replica_is_marked_out_while_another_may_be_in_sync) {
  rig r(states{replica_state::in_sync, replica_state::in_sync}, false, 5, 1'000,
        restored_stamp(5, 11));
  EXPECT_TRUE(r.proposes(change::out, local_id))
      << "even though its stamp has the expected generation";
}

TEST(replica_start, the_newest_replica_wins_if_all_were_restored_from_backups) {
  rig r(states{replica_state::in_sync, replica_state::in_sync}, false, 5, 1'000,
        restored_stamp(4, 9));
  r.recover_cluster();
  r.finish_jobs();
  EXPECT_FALSE(r->wanted()) << "the remote replica may be newer";
  r.connect(remote_id, restored_stamp(4, 8));
  r.finish_jobs();
  EXPECT_TRUE(r.proposes(change::open));

  rig older(states{replica_state::in_sync, replica_state::in_sync}, false, 5, 1'000,
            restored_stamp(4, 9));
  older.recover_cluster();
  older.connect(remote_id, restored_stamp(5, 11));
  older.finish_jobs();
  EXPECT_TRUE(older.proposes(change::out, local_id));
}

TEST(replica_start, with_equal_stamps_the_replica_that_was_not_restored_wins) {
  rig r(states{replica_state::in_sync, replica_state::in_sync}, false, 5, 1'000,
        restored_stamp(5, 11));
  r.recover_cluster();
  r.connect(remote_id, complete_stamp(5, 11));
  r.finish_jobs();
  EXPECT_TRUE(r.proposes(change::out, local_id));
}

TEST(replica_start, a_replica_without_a_stamp_requires_accept_loss) {
  rig r(states{replica_state::in_sync, replica_state::in_sync}, false, 5, 1'000, {});
  r.recover_cluster();
  r.connect(remote_id, {});
  r.finish_jobs();
  EXPECT_FALSE(r->wanted());
  EXPECT_THAT(r.why(local_id), ::testing::HasSubstr("--accept-loss"));
}

// Otherwise the replica of a writer that was cut off could appear as new as the replica of the next
// writer.
TEST(replica_start, the_guest_starts_only_after_the_local_stamp_records_the_decision) {
  rig r(states{replica_state::in_sync});
  r.finish_jobs();
  ASSERT_TRUE(r.proposes(change::open));
  r->decide({.generation = 6, .open = true, .opener = own_opener, .replicas = {{.node = local_id}}},
            r.now());
  const auto notes = r.take_actions();
  ASSERT_EQ(notes.size(), 1U);
  EXPECT_EQ(notes[0].mark, complete_stamp(6, 13));
  r->finished(notes[0].job, 0, r.now());
  EXPECT_EQ(r.take_actions(kind::begin).size(), 1U);
}

TEST(replica_start, a_decision_older_than_the_latest_is_ignored) {
  auto r = rig::running();
  r->decide(
      {.generation = 3, .replicas = {{.node = local_id}, {.node = remote_id}, {.node = third_id}}},
      r.now());
  EXPECT_EQ(r->replica_statuses().size(), 2U);
}

TEST(replica_stop, a_clean_stop_closes_the_disks_with_new_stamps) {
  auto r = rig::running();
  r->ended(true, r.now());
  EXPECT_FALSE(r->is_finished());
  for (const auto& a : r.finish_jobs()) EXPECT_EQ(a.mark.generation, 7U);
  ASSERT_TRUE(r.proposes(change::close));
  r.decide([](decision& d) { d.open = false; });
  EXPECT_TRUE(r->is_finished());
}

TEST(replica_stop, a_killed_guest_leaves_the_disks_open) {
  auto r = rig::running();
  r->ended(false, r.now());
  EXPECT_TRUE(r->is_finished());
  EXPECT_FALSE(r->wanted());
}

TEST(replica_stop, a_stop_with_unsynced_writes_is_not_clean) {
  auto r = rig::running();
  r->write(0, {1, 1}, r.now());
  r->answered(remote_id, 0, r.now());
  r->ended(true, r.now());
  EXPECT_TRUE(r->is_finished());
}

TEST(replica_stop, a_lost_replica_is_marked_out_before_the_disks_are_closed) {
  auto r = rig::running();
  r->lost(remote_id, "gone", r.now());
  r->ended(true, r.now());
  r.finish_jobs();
  ASSERT_TRUE(r.proposes(change::out, remote_id));
  r.decide_state(remote_id, replica_state::out);
  r.finish_jobs();
  EXPECT_TRUE(r.proposes(change::close));
}

TEST(replica_close, closes_the_disks_once_the_guest_is_paused) {
  auto r = rig::running();
  r->write(0, {1, 1}, r.now());
  r->answered(remote_id, 0, r.now());
  r->quiesce(r.now());
  ASSERT_EQ(r.take_actions(kind::pause_guest).size(), 1U);
  EXPECT_FALSE(r.proposes(change::close));
  r->paused(r.now());
  for (const auto& a :
       r.finish_jobs())  // The replica's data is synced before a stamp marks it as in sync.
    EXPECT_TRUE(a.what == kind::sync || a.mark.generation == 7U);
  ASSERT_TRUE(r.proposes(change::close));
  r.decide([](decision& d) { d.open = false; });
  EXPECT_TRUE(r->is_finished());
  r->lost(remote_id, "the target of a move has taken it", r.now());
  EXPECT_THAT(r.take_actions(kind::write_stamp), ::testing::IsEmpty());
  EXPECT_FALSE(r->wanted());
}

// A disk that was not closed cleanly makes all of the VM's disks count as open when it is attached.
TEST(replica_close, stays_finished_when_the_disks_are_open_again) {
  auto r = rig::running();
  r->quiesce(r.now());
  r->paused(r.now());
  r.finish_jobs();
  r.decide([](decision& d) { d.open = false; });
  r.decide([](decision& d) { d.open = true; });
  EXPECT_TRUE(r->is_finished());
  EXPECT_FALSE(r->wanted());
}

// If a user pauses a VM whose guest the relay has already paused, QEMU flushes and handles no
// further commands until the flush completes.
TEST(replica_close, a_flush_is_acknowledged_immediately_while_the_guest_is_not_running) {
  rig before({replica_state::in_sync, replica_state::in_sync});
  before->flush(0, before.now());
  EXPECT_EQ(before.answers(), std::vector<std::uint32_t>{0});

  auto r = rig::running();
  r->quiesce(r.now());
  r->flush(3, r.now());
  EXPECT_TRUE(r.answers().empty()) << "the guest may still write";
  r->paused(r.now());
  EXPECT_EQ(r.answers(), std::vector<std::uint32_t>{3});
  r->flush(3, r.now());
  EXPECT_EQ(r.answers(), std::vector<std::uint32_t>{3});
}

}  // namespace
}  // namespace blixard::replication
