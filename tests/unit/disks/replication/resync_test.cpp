// Tests resynchronisation: how the relay tracks the writes that a replica has missed, and copies
// them while the guest keeps writing.
#include "messages/limits.hpp"
#include "tests/unit/disks/replication/rig.hpp"

namespace blixard::replication {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

/// Loses the replica on node 2, marks it out, and reconnects it with its file unchanged.
void lose_and_return(rig& r) {
  r->lost(remote_id, "gone", r.now());
  r.finish_jobs();
  r.decide_state(remote_id, replica_state::out);
  r.advance(60'000);
  r.take_actions();
  r.connect(remote_id, complete_stamp(6));
}

TEST(replica_resync, copies_what_was_written_while_the_replica_was_out) {
  auto r = rig::running();
  r->lost(remote_id, "gone", r.now());
  r.finish_jobs();
  r.decide_state(remote_id, replica_state::out);
  r->write(0, {40, 2}, r.now());
  r.advance(60'000);
  r.take_actions();
  r.connect(remote_id, complete_stamp(6));
  EXPECT_THAT(r.catch_up(), ElementsAre(range_run{40, 2}));
}

TEST(replica_resync, copies_writes_that_the_replica_had_not_acknowledged_or_not_synced) {
  auto r = rig::running();
  r->write(0, {1, 1}, r.now());
  r->answered(remote_id, 0, r.now());
  r->flush(0, r.now());
  r->write(1, {5, 1}, r.now());  // still in flight when the replica starts its sync
  r->flushed(remote_id, r.take_actions(kind::flush).at(0).last_write, r.now());
  r->write(0, {9, 1}, r.now());
  r->answered(remote_id, 0, r.now());
  lose_and_return(r);
  EXPECT_THAT(r.catch_up(), ElementsAre(range_run{5, 1}, range_run{9, 1}))
      << "range 1 was already synced";
}

TEST(replica_resync, a_replica_with_an_unexpected_stamp_is_compared) {
  auto r = rig::running();
  r->lost(remote_id, "gone", r.now());
  r.finish_jobs();
  r.decide_state(remote_id, replica_state::out);
  r.advance(60'000);
  r.take_actions();
  r.connect(remote_id, complete_stamp(4));
  EXPECT_EQ(r.take_actions(kind::pause_guest).size(), 1U)
      << "earlier writes may still reach the local file";
  r->paused(r.now());
  const auto done = r.finish_jobs(0b101);
  EXPECT_EQ(done[0].what, kind::sync) << "data must be synced before it is compared";
  EXPECT_EQ(rig::ranges_of(done, kind::compare), 1'000U);
  EXPECT_TRUE(r.proposes(change::rewrite, remote_id));
  EXPECT_EQ(r->replica_statuses().back().why,
            "it differs from the local disk in 32 blocks of 64 KiB, which are overwritten with the "
            "local data");
  r.catch_up();
  ASSERT_TRUE(r.proposes(change::in_sync, remote_id));
  EXPECT_EQ(r->wanted()->differed, 32U) << "the VM's events report this count";
}

TEST(replica_resync, a_replica_without_a_stamp_is_compared_every_time) {
  auto r = rig::running();
  r->lost(remote_id, "gone", r.now());
  r.finish_jobs();
  r.decide_state(remote_id, replica_state::out);
  for (int incarnation = 0; incarnation < 2; ++incarnation) {
    r.advance(60'000);
    r.take_actions();
    r.connect(remote_id, {});
    r->paused(r.now());
    EXPECT_EQ(rig::ranges_of(r.finish_jobs(), kind::compare), 1'000U);
    r->lost(remote_id, "gone", r.now());
  }
}

TEST(replica_resync,
     nothing_is_copied_until_the_cluster_has_marked_the_replica_as_being_rewritten) {
  auto r = rig::out_of_date(0b1);
  EXPECT_TRUE(r.proposes(change::rewrite, remote_id));
  EXPECT_EQ(r->wanted()->stamped, std::vector{local_id});
  EXPECT_FALSE(r.saw(kind::pause_guest));
  r.decide_state(remote_id, replica_state::rewritten);
  EXPECT_EQ(r.take_actions(kind::pause_guest).size(), 1U);
  r->paused(r.now());
  EXPECT_EQ(r.take_actions(kind::copy_ranges).size(), 1U);
}

TEST(replica_resync, a_few_remaining_ranges_are_copied_while_the_guest_is_paused) {
  auto r = rig::out_of_date(0b111);
  r.decide_state(remote_id, replica_state::rewritten);
  r->paused(r.now());
  r.finish_jobs();
  EXPECT_TRUE(r.saw(kind::resume_guest));
  EXPECT_EQ(r.mode_of(remote_id), mode::mirroring);
  EXPECT_TRUE(r.proposes(change::in_sync, remote_id));
  EXPECT_THAT(r->wanted()->stamped, ElementsAre(local_id, remote_id));
  r.decide_state(remote_id, replica_state::in_sync);
  EXPECT_FALSE(r->wanted());
}

TEST(replica_resync, writes_during_a_round_are_copied_in_the_next_round) {
  auto r = rig::out_of_date(~0ULL);  // all ranges differ
  r.decide_state(remote_id, replica_state::rewritten);
  r.take_actions();
  r->paused(r.now());
  const auto first = r.take_actions();
  EXPECT_EQ(first[0].what, kind::resume_guest);
  r->write(0, {0, 1}, r.now());  // this range is being copied
  EXPECT_THAT(r.answers(), ElementsAre(0));
  for (const auto& a : first)
    if (a.job != 0) r->finished(a.job, 0, r.now());
  r.finish_jobs();
  EXPECT_TRUE(r.saw(kind::pause_guest));
  r->paused(r.now());
  const auto second = r.take_actions(kind::copy_ranges);
  ASSERT_EQ(second.size(), 1U);
  EXPECT_EQ(second[0].ranges, (range_run{0, 1}));
}

TEST(replica_resync,
     writes_beyond_the_dirty_allowance_are_forwarded_after_the_copy_of_their_range) {
  auto r = rig::out_of_date(~0ULL);
  r.decide_state(remote_id, replica_state::rewritten);
  r->paused(r.now());
  const auto jobs = r.take_actions(kind::copy_ranges);
  r->write(0, {48, 16}, r.now());
  r->write(1, {40, 2}, r.now());  // this round has yet to copy these
  EXPECT_THAT(r.answers(), ElementsAre(0, 1));
  r->write(2, jobs[0].ranges, r.now());
  EXPECT_THAT(r.take_actions(kind::forward), IsEmpty());
  r->finished(jobs[0].job, 0, r.now());
  EXPECT_EQ(r.take_actions(kind::forward).size(), 1U);
  EXPECT_THAT(r.answers(), IsEmpty());
  r->answered(remote_id, 2, r.now());
  EXPECT_THAT(r.answers(), ElementsAre(2));
}

TEST(replica_resync, a_replica_stays_complete_while_it_waits_for_its_turn) {
  rig r({replica_state::in_sync, replica_state::out}, false, 5, 128);
  r.finish_jobs();
  r.decide([](decision& d) { rig::of(d, remote_id).turn = turn_state::none; });
  r.decide_open();
  r.connect(remote_id, complete_stamp(3));
  r.finish_jobs(~0ULL);
  ASSERT_TRUE(r.proposes(change::progress, remote_id));
  EXPECT_EQ(r->wanted()->turn, (turn_request{128 * range_bytes, true}));
  r.decide([](decision& d) { rig::of(d, remote_id).turn = turn_state::waiting; });
  EXPECT_FALSE(r.proposes(change::rewrite, remote_id));
  r.decide([](decision& d) { rig::of(d, remote_id).turn = turn_state::catch_up; });
  r.catch_up();
  EXPECT_EQ(r.mode_of(remote_id), mode::mirroring);
}

TEST(replica_resync, the_guest_is_not_paused_while_writes_wait_for_the_cluster) {
  auto r = rig::running(3);
  r->lost(remote_id, "gone", r.now());
  r.finish_jobs();
  r.decide_state(remote_id, replica_state::out);
  r->write(0, {1, 1}, r.now());
  r->lost(third_id, "gone", r.now());
  r.advance(60'000);
  r.take_actions();
  r.connect(remote_id, complete_stamp(6));
  r.finish_jobs();
  EXPECT_FALSE(r.saw(kind::pause_guest));
}

TEST(replica_resync, a_replica_added_to_a_running_vm_is_compared_after_a_brief_pause) {
  auto r = rig::running();
  r.decide([](decision& d) {
    d.replicas.push_back({.node = third_id, .state = replica_state::out, .placed = d.generation});
  });
  r.take_actions();
  r.connect(third_id, {});
  auto next = r.take_actions();
  ASSERT_EQ(next.size(), 1U);
  EXPECT_EQ(next[0].what, kind::pause_guest);
  r->paused(r.now());
  EXPECT_EQ(rig::ranges_of(r.finish_jobs(), kind::compare), 1'000U);
  EXPECT_TRUE(r.saw(kind::resume_guest));
}

TEST(replica_resync, a_new_replica_on_the_same_node_is_not_mistaken_for_the_old_one) {
  auto r = rig::running();
  r.decide([](decision& d) {
    rig::of(d, remote_id) = {
        .node = remote_id, .state = replica_state::out, .placed = d.generation};
  });
  EXPECT_EQ(r.mode_of(remote_id), mode::out_of_date);
  const auto next = r.take_actions();
  ASSERT_EQ(next.size(), 2U);
  EXPECT_EQ(next[0].what, kind::hang_up);
  EXPECT_EQ(next[1].what, kind::dial);
}

TEST(replica_resync, a_remote_error_marks_the_replica_out_with_a_reason_and_is_retried_later) {
  auto r = rig::running();
  std::uint64_t pause = 0;
  for (int n = 0; n < 3; ++n) {
    r->failed(remote_id, "its disk is full", r.now());
    EXPECT_EQ(r.why(remote_id), "its disk is full");
    r.finish_jobs();
    if (r.mode_of(remote_id) == mode::held) r.decide_state(remote_id, replica_state::out);
    EXPECT_THAT(r.take_actions(kind::dial), IsEmpty());
    EXPECT_GT(r->wake_ms() - r.now(), pause);
    pause = r->wake_ms() - r.now();
    r.advance(pause);
    EXPECT_EQ(r.take_actions(kind::dial).size(), 1U);
    r.connect(remote_id, complete_stamp(6));
  }
}

TEST(replica_resync, reports_its_progress) {
  auto r = rig::out_of_date(~0ULL, 640);
  r.decide_state(remote_id, replica_state::rewritten);
  r->paused(r.now());
  for (int n = 0; n < 4; ++n) {
    r.advance(500);
    for (const auto& a : r.take_actions(kind::copy_ranges)) r->finished(a.job, 0, r.now());
  }
  ASSERT_TRUE(r.proposes(change::progress, remote_id));
  EXPECT_GT(r->wanted()->percent, 0U);
  EXPECT_LT(r->wanted()->percent, 100U);
}

TEST(replica_resync, copies_at_the_bandwidth_limit_and_estimates_the_time_left) {
  auto r = rig::out_of_date(~0ULL, 640);  // 40 MiB
  r.decide([](decision& d) {
    d.resync_bandwidth = 2 * limits::MiB;
    rig::of(d, remote_id).state = replica_state::rewritten;
  });
  const auto began = r.now();
  r->paused(r.now());
  std::uint64_t copied = 0;
  while (r.now() < began + 5'000) {
    copied += rig::ranges_of(r.finish_jobs(), kind::copy_ranges);
    r.advance(r->wake_ms() - r.now());
  }
  EXPECT_NEAR(static_cast<double>(copied * range_bytes) / limits::MiB, 10, 1);
  ASSERT_TRUE(r.proposes(change::progress, remote_id));
  EXPECT_NEAR(r->wanted()->seconds_left, 15, 2);
}

TEST(replica_resync, reports_why_a_change_map_was_discarded_from_the_start) {
  rig r({replica_state::in_sync, replica_state::out}, false, 5, 64);
  r.finish_jobs();
  r.decide_open();
  r.connect(remote_id, complete_stamp(3));
  r->finished(r.take_actions(kind::sync).at(0).job, 0, r.now());
  const auto listing = r.take_actions(kind::list_changes).at(0).job;
  r->narrow(listing, {{0, 64}}, "it is damaged");
  r->finished(listing, 0, r.now());
  ASSERT_TRUE(r.proposes(change::progress, remote_id));
  EXPECT_EQ(r->wanted()->discarded_map, "it is damaged");
  r.catch_up();
  ASSERT_TRUE(r.proposes(change::in_sync, remote_id));
  EXPECT_EQ(r->wanted()->discarded_map, "it is damaged") << "a progress report may be lost";
}

}  // namespace
}  // namespace blixard::replication
