// The two ends of a live move: what each does next, and when a guest may go on.
#include "runtime/disks/replication/migration.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace blixard::replication {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using step = move_step;
using cause = move_failure::cause;

constexpr node_id source{1};
constexpr node_id target{2};
constexpr vm_location in_try{.generation = 7, .node = source, .placed = 30, .to = target};
constexpr vm_location stayed{.generation = 8, .node = source, .placed = 30};
constexpr vm_location handed{.generation = 8, .node = target, .placed = 40, .came_with = 7};

move_source sending(disks_are disks = disks_are::open, bool verify = false) {
  move_source s{source, false};
  auto vm = in_try;
  vm.verify = verify;
  s.decide(vm, 0);
  s.disks(disks, 0);
  EXPECT_TRUE(s.begin(7, 0));
  EXPECT_THAT(s.take(), ElementsAre(step::spare_guest, step::send));
  return s;
}

move_source handing_over() {
  auto s = sending();
  s.stopped(100);
  s.completed(130);
  EXPECT_THAT(s.take(), ElementsAre(step::hold_guest, step::close_disks));
  EXPECT_FALSE(s.wanted());
  s.disks(disks_are::closed, 140);
  EXPECT_THAT(s.take(), ElementsAre(step::release_locks));
  return s;
}

TEST(move_source, wishes_for_the_hand_over_when_the_memory_is_there_and_the_disks_are_closed) {
  auto s = handing_over();
  EXPECT_EQ(s.wanted(),
            (wish{.what = change::hand_over, .copy = target, .vm_generation = 7, .still_ms = 30}));
  s.decide(handed, 150);
  EXPECT_THAT(s.take(), ElementsAre(step::end));
  EXPECT_FALSE(s.wanted());
}

TEST(move_source, without_disks_has_nothing_to_close) {
  auto s = sending(disks_are::none);
  s.completed(1);
  EXPECT_THAT(s.take(), ElementsAre(step::hold_guest));
  EXPECT_TRUE(s.wanted());
}

TEST(move_source, stops_an_emulated_guest_first_and_waits_for_a_standstill_to_end) {
  move_source s{source, true};
  s.decide(in_try, 0);
  s.disks(disks_are::busy, 0);
  ASSERT_TRUE(s.begin(7, 0));
  EXPECT_THAT(s.take(), ElementsAre(step::spare_guest));
  s.disks(disks_are::open, 5);
  EXPECT_THAT(s.take(), ElementsAre(step::hold_guest, step::send));
}

TEST(move_source, makes_each_try_once) {
  auto s = sending();
  s.failed("broken pipe", 1);
  EXPECT_THAT(s.take(), ElementsAre(step::let_go));
  EXPECT_EQ(s.failure(), (move_failure{7, cause::said, target, "broken pipe"}));
  EXPECT_FALSE(s.begin(7, 2));
  auto next = in_try;
  ++next.generation;
  s.decide(next, 3);
  EXPECT_FALSE(s.failure());
  EXPECT_FALSE(s.begin(7, 4));
  EXPECT_TRUE(s.begin(8, 4));
}

TEST(move_source, that_is_told_to_stay_waits_for_the_last_word_of_qemu) {
  auto s = sending();
  s.decide(stayed, 1);
  EXPECT_THAT(s.take(), ElementsAre(step::cancel));
  s.completed(2);
  EXPECT_THAT(s.take(), ElementsAre(step::hold_guest, step::let_go));
  EXPECT_FALSE(s.failure());
}

TEST(move_source, that_has_wished_for_the_hand_over_goes_on_only_after_another_entry) {
  auto s = handing_over();
  s.lost("it is gone", 150);
  s.tick(10 * move_timeout_ms);
  EXPECT_THAT(s.take(), IsEmpty());
  EXPECT_TRUE(s.failure());
  EXPECT_FALSE(s.wanted());
  s.decide(stayed, 10 * move_timeout_ms);
  EXPECT_THAT(s.take(), ElementsAre(step::open_disks, step::let_go));
}

TEST(move_source, ends_where_the_vm_has_been_elsewhere_and_is_back) {
  auto s = handing_over();
  s.decide({.generation = 12, .node = source, .placed = 50}, 150);
  EXPECT_THAT(s.take(), ElementsAre(step::end));
}

TEST(move_source, gives_up_when_the_copy_there_goes_out) {
  auto s = sending();
  auto out = in_try;
  out.to = {};
  s.decide(out, 1);
  EXPECT_THAT(s.take(), ElementsAre(step::cancel));
  EXPECT_EQ(s.failure()->why, cause::copy_out);
}

TEST(move_source, gives_up_when_nothing_more_is_sent) {
  auto s = sending();
  s.sent(10, 100, 1'000);
  s.sent(10, 100, 2'000);
  ASSERT_EQ(s.wake_ms(), 1'000 + move_timeout_ms);
  s.tick(*s.wake_ms() - 1);
  EXPECT_THAT(s.take(), IsEmpty());
  s.tick(*s.wake_ms());
  EXPECT_THAT(s.take(), ElementsAre(step::cancel));
  EXPECT_EQ(s.failure()->why, cause::stalled);
}

TEST(move_source, stops_a_guest_that_is_faster_than_the_network) {
  auto s = sending();
  s.sent(sent_times_max * 100 - 1, 100, 1);
  EXPECT_THAT(s.take(), IsEmpty());
  s.sent(sent_times_max * 100, 100, 2);
  EXPECT_THAT(s.take(), ElementsAre(step::hold_guest));
}

TEST(move_source, hands_over_no_memory_that_differs) {
  auto s = sending(disks_are::open, true);
  s.completed(1);
  EXPECT_THAT(s.take(), ElementsAre(step::hold_guest, step::compare));
  s.compared("in 2 pages", 2);
  EXPECT_THAT(s.take(), ElementsAre(step::let_go));
  EXPECT_EQ(s.failure(), (move_failure{7, cause::differs, target, "in 2 pages"}));
}

TEST(move_target, goes_on_when_it_has_the_memory_the_vm_and_open_disks) {
  move_target t{target, 7, true};
  t.decide(in_try, 0);
  t.loaded(100);
  EXPECT_THAT(t.take(), IsEmpty());
  t.decide(handed, 110);
  EXPECT_THAT(t.take(), ElementsAre(step::open_disks));
  EXPECT_FALSE(t.still_ms());
  t.disks(disks_are::open, 125);
  EXPECT_THAT(t.take(), ElementsAre(step::let_go));
  EXPECT_EQ(t.still_ms(), 25U);
}

TEST(move_target, ends_where_the_vm_stays_or_comes_by_another_entry) {
  for (const auto& vm : {stayed, vm_location{.generation = 9, .node = target, .placed = 41}}) {
    move_target t{target, 7, false};
    t.loaded(1);
    t.decide(vm, 2);
    EXPECT_THAT(t.take(), ElementsAre(step::end));
  }
}

}  // namespace
}  // namespace blixard::replication
