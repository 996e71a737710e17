// What a copy has missed, and how it gets it while the guest writes.
#include "tests/unit/disks/replication/rig.hpp"

namespace blixard::replication {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

/// Lost, out, and connected again with the file as it was.
void lose_and_return(rig& r) {
  r->lost(there, "gone", r.now());
  r.work();
  r.decide_state(there, copy_state::out);
  r.pass(60'000);
  r.look();
  r.connect(there, whole(6));
}

TEST(copies_catching_up, gets_what_was_written_while_it_was_behind) {
  auto r = rig::running();
  r->lost(there, "gone", r.now());
  r.work();
  r.decide_state(there, copy_state::out);
  r->write(0, {40, 2}, r.now());
  r.pass(60'000);
  r.look();
  r.connect(there, whole(6));
  EXPECT_THAT(r.catch_up(), ElementsAre(stretch{40, 2}));
}

TEST(copies_catching_up, gets_what_it_had_not_acknowledged_and_not_synced) {
  auto r = rig::running();
  r->write(0, {1, 1}, r.now());
  r->answered(there, 0, r.now());
  r->flush(0, r.now());
  r->write(1, {5, 1}, r.now());  // on its way when the sync begins there
  r->answered(there, 0, r.now());
  r->write(0, {9, 1}, r.now());
  r->answered(there, 0, r.now());
  lose_and_return(r);
  EXPECT_THAT(r.catch_up(), ElementsAre(stretch{5, 1}, stretch{9, 1})) << "1 is on its disk";
}

TEST(copies_catching_up, a_file_with_another_word_is_compared) {
  auto r = rig::running();
  r->lost(there, "gone", r.now());
  r.work();
  r.decide_state(there, copy_state::out);
  r.pass(60'000);
  r.look();
  r.connect(there, whole(4));
  EXPECT_EQ(r.look(kind::pause_guest).size(), 1U) << "earlier writes may still come into the file";
  r->paused(r.now());
  const auto done = r.work(0b101);
  EXPECT_EQ(done[0].what, kind::sync) << "what is compared has to be on its disk";
  EXPECT_EQ(rig::ranges_of(done, kind::compare), 1'000U);
  EXPECT_TRUE(r.wants(change::rewrite, there));
  EXPECT_EQ(r->standings().back().why,
            "it differs from the local disk in 32 blocks of 64 KiB, which are overwritten with the "
            "local data");
  r.catch_up();
  ASSERT_TRUE(r.wants(change::in_sync, there));
  EXPECT_EQ(r->wanted()->differed, 32U) << "of which the VM's history tells";
}

TEST(copies_catching_up, files_that_say_nothing_are_not_alike) {
  auto r = rig::running();
  r->lost(there, "gone", r.now());
  r.work();
  r.decide_state(there, copy_state::out);
  for (int incarnation = 0; incarnation < 2; ++incarnation) {
    r.pass(60'000);
    r.look();
    r.connect(there, {});
    r->paused(r.now());
    EXPECT_EQ(rig::ranges_of(r.work(), kind::compare), 1'000U);
    r->lost(there, "gone", r.now());
  }
}

TEST(copies_catching_up, nothing_is_copied_before_the_cluster_knows_of_the_mixture) {
  auto r = rig::behind(0b1);
  EXPECT_TRUE(r.wants(change::rewrite, there));
  EXPECT_EQ(r->wanted()->stamped, std::vector{here});
  EXPECT_FALSE(r.saw(kind::pause_guest));
  r.decide_state(there, copy_state::rewritten);
  EXPECT_EQ(r.look(kind::pause_guest).size(), 1U);
  r->paused(r.now());
  EXPECT_EQ(r.look(kind::copy_ranges).size(), 1U);
}

TEST(copies_catching_up, few_ranges_are_copied_while_the_guest_stands_still) {
  auto r = rig::behind(0b111);
  r.decide_state(there, copy_state::rewritten);
  r->paused(r.now());
  r.work();
  EXPECT_TRUE(r.saw(kind::go_on));
  EXPECT_EQ(r.mode_of(there), mode::in_step);
  EXPECT_TRUE(r.wants(change::in_sync, there));
  EXPECT_THAT(r->wanted()->stamped, ElementsAre(here, there));
  r.decide_state(there, copy_state::in_sync);
  EXPECT_FALSE(r->wanted());
}

TEST(copies_catching_up, what_is_written_in_a_round_belongs_to_the_next_one) {
  auto r = rig::behind(~0ULL);  // all ranges
  r.decide_state(there, copy_state::rewritten);
  r.look();
  r->paused(r.now());
  const auto first = r.look();
  EXPECT_EQ(first[0].what, kind::go_on);
  r->write(0, {0, 1}, r.now());  // being copied right now
  EXPECT_THAT(r.answers(), ElementsAre(0));
  for (const auto& a : first)
    if (a.job != 0) r->finished(a.job, 0, r.now());
  r.work();
  EXPECT_TRUE(r.saw(kind::pause_guest));
  r->paused(r.now());
  const auto second = r.look(kind::copy_ranges);
  ASSERT_EQ(second.size(), 1U);
  EXPECT_EQ(second[0].ranges, (stretch{0, 1}));
}

TEST(copies_catching_up, a_guest_that_writes_faster_than_is_copied_waits) {
  auto r = rig::behind(~0ULL);
  r.decide_state(there, copy_state::rewritten);
  r->paused(r.now());
  const auto jobs = r.look(kind::copy_ranges);
  r->write(0, {0, 16}, r.now());
  r->write(1, {0, 16}, r.now());  // dirty already
  EXPECT_THAT(r.answers(), ElementsAre(0, 1));
  r->write(2, {16, 2}, r.now());
  EXPECT_THAT(r.answers(), IsEmpty());
  r->finished(jobs[0].job, 0, r.now());
  EXPECT_THAT(r.answers(), ElementsAre(2)) << "16 ranges were copied: 8 more may be dirty";
}

TEST(copies_catching_up, no_standstill_while_writes_wait_for_the_cluster) {
  auto r = rig::running(3);
  r->lost(there, "gone", r.now());
  r.work();
  r.decide_state(there, copy_state::out);
  r->write(0, {1, 1}, r.now());
  r->lost(third, "gone", r.now());
  r.pass(60'000);
  r.look();
  r.connect(there, whole(6));
  r.work();
  EXPECT_FALSE(r.saw(kind::pause_guest));
}

TEST(copies_catching_up, a_copy_that_came_while_the_guest_ran_is_compared_after_a_standstill) {
  auto r = rig::running();
  r.decide([](decision& d) {
    d.copies.push_back({.node = third, .state = copy_state::out, .placed = d.generation});
  });
  r.look();
  r.connect(third, {});
  auto next = r.look();
  ASSERT_EQ(next.size(), 1U);
  EXPECT_EQ(next[0].what, kind::pause_guest);
  r->paused(r.now());
  EXPECT_EQ(rig::ranges_of(r.work(), kind::compare), 1'000U);
  EXPECT_TRUE(r.saw(kind::go_on));
}

TEST(copies_catching_up, another_copy_on_the_same_node_is_not_the_one_before) {
  auto r = rig::running();
  r.decide([](decision& d) {
    rig::of(d, there) = {.node = there, .state = copy_state::out, .placed = d.generation};
  });
  EXPECT_EQ(r.mode_of(there), mode::behind);
  const auto next = r.look();
  ASSERT_EQ(next.size(), 2U);
  EXPECT_EQ(next[0].what, kind::hang_up);
  EXPECT_EQ(next[1].what, kind::dial);
}

TEST(copies_catching_up, an_error_there_takes_it_out_with_a_reason_and_is_tried_again_later) {
  auto r = rig::running();
  std::uint64_t pause = 0;
  for (int n = 0; n < 3; ++n) {
    r->failed(there, "its disk is full", r.now());
    EXPECT_EQ(r.why(there), "its disk is full");
    r.work();
    if (r.mode_of(there) == mode::held) r.decide_state(there, copy_state::out);
    EXPECT_THAT(r.look(kind::dial), IsEmpty());
    EXPECT_GT(r->wake_ms() - r.now(), pause);
    pause = r->wake_ms() - r.now();
    r.pass(pause);
    EXPECT_EQ(r.look(kind::dial).size(), 1U);
    r.connect(there, whole(6));
  }
}

TEST(copies_catching_up, says_how_far_it_is) {
  auto r = rig::behind(~0ULL, 640);
  r.decide_state(there, copy_state::rewritten);
  r->paused(r.now());
  for (int n = 0; n < 4; ++n) {
    r.pass(500);
    for (const auto& a : r.look(kind::copy_ranges)) r->finished(a.job, 0, r.now());
  }
  ASSERT_TRUE(r.wants(change::progress, there));
  EXPECT_GT(r->wanted()->percent, 0U);
  EXPECT_LT(r->wanted()->percent, 100U);
}

}  // namespace
}  // namespace blixard::replication
