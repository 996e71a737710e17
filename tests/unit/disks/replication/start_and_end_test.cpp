// Who may start from which file, and what is left behind.
#include "tests/unit/disks/replication/rig.hpp"

namespace blixard::replication {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using states = std::vector<copy_state>;

TEST(copies_start, the_guest_begins_when_the_cluster_knows_that_it_writes) {
  rig r(states{copy_state::in_sync, copy_state::in_sync});
  r.look();
  r.connect(there, whole(5));
  EXPECT_FALSE(r->wanted()) << "the stamps first";
  for (const auto& a : r.work()) EXPECT_EQ(a.mark.generation, 6U);
  ASSERT_TRUE(r.wants(change::open));
  EXPECT_THAT(r->wanted()->stamped, ElementsAre(here, there));
  EXPECT_FALSE(r.saw(kind::begin));
  r.opens();
  EXPECT_EQ(r.look(kind::begin).size(), 1U);
  EXPECT_EQ(r.mode_of(there), mode::in_step);
}

TEST(copies_start, what_another_guard_has_opened_does_not_count) {
  rig r(states{copy_state::in_sync});
  r.work();
  r.decide([](decision& d) {
    d.open = true;
    d.opener = own_opener + 1;
  });
  EXPECT_FALSE(r.saw(kind::begin));
  r.work();
  EXPECT_TRUE(r.wants(change::open));
}

TEST(copies_start, a_copy_in_sync_has_two_seconds_to_be_reached) {
  rig r(states{copy_state::in_sync, copy_state::in_sync});
  r.pass(silence_ms - 1);
  r.work();
  EXPECT_FALSE(r->wanted());
  r.pass(1);
  r.work();
  EXPECT_TRUE(r.wants(change::out, there));
  r.decide_state(there, copy_state::out);
  r.work();
  EXPECT_TRUE(r.wants(change::open));
}

TEST(copies_start, after_an_unclean_end_nobody_is_waited_for) {
  rig r(states{copy_state::in_sync, copy_state::in_sync}, true);
  r.connect(there, whole(5));
  r.work();
  ASSERT_TRUE(r.wants(change::open));
  EXPECT_THAT(r->wanted()->stamped, ElementsAre(here)) << "the other one will be out";
  r.opens();
  EXPECT_EQ(r.mode_of(there), mode::behind);
  EXPECT_EQ(rig::ranges_of(r.work(), kind::compare), 1'000U);
}

TEST(copies_start, an_old_copy_there_is_taken_out) {
  for (const auto old : {whole(4), mixture(5), stamp{}}) {
    rig r(states{copy_state::in_sync, copy_state::in_sync});
    r.look();
    r.connect(there, old);
    r.work();
    EXPECT_TRUE(r.wants(change::out, there));
    EXPECT_THAT(r.why(there), ::testing::HasSubstr("backup"));
  }
}

TEST(copies_start, an_old_copy_here_gives_up_and_stamps_nothing) {
  for (const auto old : {whole(4), mixture(5), stamp{}}) {
    rig r(states{copy_state::in_sync, copy_state::in_sync}, false, 5, 1'000, old);
    EXPECT_TRUE(r.wants(change::out, here));
    EXPECT_THAT(r.work(), IsEmpty());
  }
}

TEST(copies_start, nothing_starts_from_a_mixture_also_where_there_is_no_other_copy) {
  rig r(states{copy_state::in_sync}, false, 5, 1'000, mixture(5));
  r.pass(60'000);
  r.work();
  EXPECT_FALSE(r->wanted());
  EXPECT_THAT(r.why(here), ::testing::HasSubstr("partly resynchronized"));
  r.doubt();
  r.work();
  EXPECT_FALSE(r->wanted());
}

TEST(copies_start, a_new_disk_has_nothing_to_prove) {
  rig r(states{copy_state::in_sync, copy_state::in_sync}, false, 0, 1'000, {});
  r.look();
  r.connect(there, {});
  r.work();
  EXPECT_TRUE(r.wants(change::open));
}

TEST(copies_start, in_a_new_cluster_waits_until_all_copies_have_shown_how_new_they_are) {
  rig r(states{copy_state::in_sync, copy_state::in_sync}, false, 5, 1'000, whole(9, 11));
  r.doubt();
  r.pass(60'000);
  r.work();
  EXPECT_FALSE(r->wanted());
  EXPECT_THAT(r.why(here), ::testing::HasSubstr("may be newer"));
  r.connect(there, whole(10, 10));
  r.work();
  EXPECT_TRUE(r.wants(change::open)) << "the other one was told of what was never decided";
}

TEST(copies_start, in_a_new_cluster_leaves_it_to_a_newer_copy) {
  rig r(states{copy_state::in_sync, copy_state::in_sync}, false, 5, 1'000, whole(9, 11));
  r.doubt();
  r.connect(there, whole(9, 13));
  r.work();
  EXPECT_TRUE(r.wants(change::out, here));
}

TEST(copies_start, in_a_new_cluster_a_mixture_is_never_the_newest) {
  rig r(states{copy_state::in_sync, copy_state::in_sync}, false, 5, 1'000, whole(9, 11));
  r.doubt();
  r.connect(there, mixture(12));
  r.work();
  EXPECT_TRUE(r.wants(change::open));
}

/// As backups bring them back: a stamp that was written for another file.
stamp returned(std::uint64_t generation, std::uint64_t member_context) {
  return {generation, stamp::word::returned, member_context};
}

TEST(copies_start, a_copy_that_was_put_back_gives_up_while_another_may_be_good) {
  rig r(states{copy_state::in_sync, copy_state::in_sync}, false, 5, 1'000, returned(5, 11));
  EXPECT_TRUE(r.wants(change::out, here)) << "though it says the generation that is wanted";
}

TEST(copies_start, of_copies_that_were_all_put_back_the_newest_counts) {
  rig r(states{copy_state::in_sync, copy_state::in_sync}, false, 5, 1'000, returned(4, 9));
  r.doubt();
  r.work();
  EXPECT_FALSE(r->wanted()) << "the other one may be newer";
  r.connect(there, returned(4, 8));
  r.work();
  EXPECT_TRUE(r.wants(change::open));

  rig older(states{copy_state::in_sync, copy_state::in_sync}, false, 5, 1'000, returned(4, 9));
  older.doubt();
  older.connect(there, returned(5, 11));
  older.work();
  EXPECT_TRUE(older.wants(change::out, here));
}

TEST(copies_start, of_two_that_say_the_same_the_one_that_was_not_put_back_counts) {
  rig r(states{copy_state::in_sync, copy_state::in_sync}, false, 5, 1'000, returned(5, 11));
  r.doubt();
  r.connect(there, whole(5, 11));
  r.work();
  EXPECT_TRUE(r.wants(change::out, here));
}

TEST(copies_start, a_copy_that_says_nothing_of_itself_needs_a_persons_word) {
  rig r(states{copy_state::in_sync, copy_state::in_sync}, false, 5, 1'000, {});
  r.doubt();
  r.connect(there, {});
  r.work();
  EXPECT_FALSE(r->wanted());
  EXPECT_THAT(r.why(here), ::testing::HasSubstr("--accept-loss"));
}

// Else the file of a writer that was cut off could look as new as that of the next one.
TEST(copies_start, the_guest_begins_when_the_file_here_says_that_it_may) {
  rig r(states{copy_state::in_sync});
  r.work();
  ASSERT_TRUE(r.wants(change::open));
  r->decide({.generation = 6, .open = true, .opener = own_opener, .copies = {{.node = here}}},
            r.now());
  const auto notes = r.look();
  ASSERT_EQ(notes.size(), 1U);
  EXPECT_EQ(notes[0].mark, whole(6, 13));
  r->finished(notes[0].job, 0, r.now());
  EXPECT_EQ(r.look(kind::begin).size(), 1U);
}

TEST(copies_start, an_older_decision_than_the_last_is_ignored) {
  auto r = rig::running();
  r->decide({.generation = 3, .copies = {{.node = here}, {.node = there}, {.node = third}}},
            r.now());
  EXPECT_EQ(r->standings().size(), 2U);
}

TEST(copies_end, in_order_closes_the_disks_with_new_stamps) {
  auto r = rig::running();
  r->ended(true, r.now());
  EXPECT_FALSE(r->is_finished());
  for (const auto& a : r.work()) EXPECT_EQ(a.mark.generation, 7U);
  ASSERT_TRUE(r.wants(change::close));
  r.decide([](decision& d) { d.open = false; });
  EXPECT_TRUE(r->is_finished());
}

TEST(copies_end, of_a_guest_that_was_killed_leaves_them_open) {
  auto r = rig::running();
  r->ended(false, r.now());
  EXPECT_TRUE(r->is_finished());
  EXPECT_FALSE(r->wanted());
}

TEST(copies_end, that_leaves_something_unsynced_is_none_in_order) {
  auto r = rig::running();
  r->write(0, {1, 1}, r.now());
  r->answered(there, 0, r.now());
  r->ended(true, r.now());
  EXPECT_TRUE(r->is_finished());
}

TEST(copies_end, takes_a_lost_copy_out_before_it_closes) {
  auto r = rig::running();
  r->lost(there, "gone", r.now());
  r->ended(true, r.now());
  r.work();
  ASSERT_TRUE(r.wants(change::out, there));
  r.decide_state(there, copy_state::out);
  r.work();
  EXPECT_TRUE(r.wants(change::close));
}

TEST(copies_rest, closes_the_disks_once_the_guest_stands_still) {
  auto r = rig::running();
  r->write(0, {1, 1}, r.now());
  r->answered(there, 0, r.now());
  r->rest(r.now());
  ASSERT_EQ(r.look(kind::pause_guest).size(), 1U);
  EXPECT_FALSE(r.wants(change::close));
  r->paused(r.now());
  for (const auto& a : r.work())  // what the copy has is on its disk before it is said to be equal
    EXPECT_TRUE(a.what == kind::sync || a.mark.generation == 7U);
  ASSERT_TRUE(r.wants(change::close));
  r.decide([](decision& d) { d.open = false; });
  EXPECT_TRUE(r->is_finished());
  r->lost(there, "the target of a move has taken it", r.now());
  EXPECT_THAT(r.look(kind::write_stamp), ::testing::IsEmpty());
  EXPECT_FALSE(r->wanted());
}

// Somebody pauses a VM whose guest stands still: QEMU flushes, and hears nothing until that is
// done.
TEST(copies_rest, a_flush_without_a_guest_is_answered_at_once) {
  rig before({copy_state::in_sync, copy_state::in_sync});
  before->flush(0, before.now());
  EXPECT_EQ(before.answers(), std::vector<std::uint32_t>{0});

  auto r = rig::running();
  r->rest(r.now());
  r->flush(3, r.now());
  EXPECT_TRUE(r.answers().empty()) << "of one that may still write";
  r->paused(r.now());
  EXPECT_EQ(r.answers(), std::vector<std::uint32_t>{3});
  r->flush(3, r.now());
  EXPECT_EQ(r.answers(), std::vector<std::uint32_t>{3});
}

}  // namespace
}  // namespace blixard::replication
