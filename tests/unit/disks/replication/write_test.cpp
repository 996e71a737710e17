// A guest's writes and flushes, by what the other copies are.
#include "tests/unit/disks/replication/rig.hpp"

namespace blixard::replication {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using ::testing::UnorderedElementsAre;

TEST(copies_write, in_step_waits_until_the_copy_has_it) {
  auto r = rig::running();
  r->write(3, {7, 2}, r.now());
  const auto sent = r.look();
  ASSERT_EQ(sent.size(), 1U);
  EXPECT_EQ(sent[0].what, kind::forward);
  EXPECT_EQ(sent[0].op, 3U);
  EXPECT_EQ(sent[0].copy, there);
  r->answered(there, 3, r.now());
  EXPECT_THAT(r.answers(), ElementsAre(3));
}

TEST(copies_write, of_two_copies_in_step_waits_for_both) {
  auto r = rig::running(3);
  r->flush(0, r.now());
  EXPECT_EQ(r.look(kind::forward).size(), 2U);
  r->answered(third, 0, r.now());
  EXPECT_THAT(r.answers(), IsEmpty());
  r->answered(there, 0, r.now());
  EXPECT_THAT(r.answers(), ElementsAre(0));
}

TEST(copies_write, waits_while_the_cluster_does_not_know_that_the_copy_is_lost) {
  auto r = rig::running();
  r->write(0, {1, 1}, r.now());
  r->lost(there, "gone", r.now());
  r->write(1, {2, 1}, r.now());
  r->flush(2, r.now());
  EXPECT_EQ(r.mode_of(there), mode::held);
  EXPECT_THAT(r.answers(), IsEmpty());
  r.work();  // stamps
  EXPECT_TRUE(r.wants(change::out, there));

  r.decide_state(there, copy_state::out);
  EXPECT_EQ(r.mode_of(there), mode::behind);
  EXPECT_THAT(r.answers(), UnorderedElementsAre(0, 1, 2));
  r->write(3, {3, 1}, r.now());
  r->flush(4, r.now());
  EXPECT_THAT(r.answers(), ElementsAre(3, 4)) << "it is remembered, not waited for";
}

TEST(copies_write, silence_of_two_seconds_is_a_loss) {
  auto r = rig::running();
  r->write(0, {1, 1}, r.now());
  r.pass(silence_ms - 1);
  EXPECT_EQ(r.mode_of(there), mode::in_step);
  EXPECT_LE(r->wake_ms(), r.now() + 1);
  r.pass(1);
  EXPECT_EQ(r.mode_of(there), mode::held);
  EXPECT_EQ(r.why(there), "it does not answer");
  EXPECT_EQ(r.look(kind::hang_up).size(), 1U);
}

TEST(copies_write, a_copy_that_owes_nothing_may_be_silent) {
  auto r = rig::running();
  r.pass(100 * silence_ms);
  EXPECT_EQ(r.mode_of(there), mode::in_step);
}

TEST(copies_write, a_copy_that_is_busy_and_says_so_is_given_longer) {
  auto r = rig::running();
  r->flush(0, r.now());
  for (std::uint64_t passed = 0; passed + 500 < stuck_ms; passed += 500) {
    r.pass(500);
    r->heard(there, r.now());
  }
  EXPECT_EQ(r.mode_of(there), mode::in_step);
  r.pass(500);
  EXPECT_EQ(r.mode_of(there), mode::held);
}

TEST(copies_write, lost_right_after_in_sync_was_wished_for_is_held) {
  auto r = rig::behind(0b1);
  r.catch_up();
  ASSERT_TRUE(r.wants(change::in_sync, there));
  r->lost(there, "gone", r.now());
  r->write(0, {1, 1}, r.now());
  EXPECT_THAT(r.answers(), IsEmpty()) << "the cluster may have taken it for good by now";
  r.work();
  EXPECT_TRUE(r.wants(change::out, there));
  r.decide_state(there, copy_state::out);
  EXPECT_THAT(r.answers(), ElementsAre(0));
}

TEST(copies_write, a_copy_that_the_cluster_took_away_is_not_waited_for) {
  auto r = rig::running();
  r->write(0, {1, 1}, r.now());
  r.decide([](decision& d) { d.copies.pop_back(); });
  EXPECT_THAT(r.answers(), ElementsAre(0));
}

}  // namespace
}  // namespace blixard::replication
