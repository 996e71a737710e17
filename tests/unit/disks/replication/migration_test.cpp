// Tests the state machines for the source and the target of a live migration: which step each takes
// next, and when the guest may resume.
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

TEST(migration_source, proposes_the_handover_once_the_memory_is_sent_and_the_disks_are_closed) {
  auto s = handing_over();
  EXPECT_EQ(s.wanted(),
            (wish{.what = change::hand_over, .copy = target, .vm_generation = 7, .still_ms = 30}));
  s.decide(handed, 150);
  EXPECT_THAT(s.take(), ElementsAre(step::end));
  EXPECT_FALSE(s.wanted());
}

TEST(migration_source, without_disks_has_nothing_to_close) {
  auto s = sending(disks_are::none);
  s.completed(1);
  EXPECT_THAT(s.take(), ElementsAre(step::hold_guest));
  EXPECT_TRUE(s.wanted());
}

TEST(migration_source, waits_for_busy_disks_and_pauses_an_emulated_guest_before_sending) {
  move_source s{source, true};
  s.decide(in_try, 0);
  s.disks(disks_are::busy, 0);
  ASSERT_TRUE(s.begin(7, 0));
  EXPECT_THAT(s.take(), ElementsAre(step::spare_guest));
  s.disks(disks_are::open, 5);
  EXPECT_THAT(s.take(), ElementsAre(step::hold_guest, step::send));
}

TEST(migration_source, makes_each_attempt_only_once) {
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

TEST(migration_source, waits_for_qemus_final_status_after_the_migration_is_cancelled) {
  auto s = sending();
  s.decide(stayed, 1);
  EXPECT_THAT(s.take(), ElementsAre(step::cancel));
  s.completed(2);
  EXPECT_THAT(s.take(), ElementsAre(step::hold_guest, step::let_go));
  EXPECT_FALSE(s.failure());
}

TEST(migration_source, resumes_after_proposing_the_handover_only_on_a_new_cluster_decision) {
  auto s = handing_over();
  s.lost("it is gone", 150);
  s.tick(10 * move_timeout_ms);
  EXPECT_THAT(s.take(), IsEmpty());
  EXPECT_TRUE(s.failure());
  EXPECT_FALSE(s.wanted());
  s.decide(stayed, 10 * move_timeout_ms);
  EXPECT_THAT(s.take(), ElementsAre(step::open_disks, step::let_go));
}

TEST(migration_source, stops_the_guest_if_the_vm_has_run_on_another_node_and_returned) {
  auto s = handing_over();
  s.decide({.generation = 12, .node = source, .placed = 50}, 150);
  EXPECT_THAT(s.take(), ElementsAre(step::end));
}

TEST(migration_source, aborts_when_the_targets_replica_is_marked_out) {
  auto s = sending();
  auto out = in_try;
  out.to = {};
  s.decide(out, 1);
  EXPECT_THAT(s.take(), ElementsAre(step::cancel));
  EXPECT_EQ(s.failure()->why, cause::copy_out);
}

TEST(migration_source, aborts_when_the_transfer_stalls) {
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

TEST(migration_source, pauses_a_guest_that_dirties_memory_faster_than_it_is_sent) {
  auto s = sending();
  s.sent(sent_times_max * 100 - 1, 100, 1);
  EXPECT_THAT(s.take(), IsEmpty());
  s.sent(sent_times_max * 100, 100, 2);
  EXPECT_THAT(s.take(), ElementsAre(step::hold_guest));
}

TEST(migration_source, does_not_hand_over_if_the_memory_differs) {
  auto s = sending(disks_are::open, true);
  s.completed(1);
  EXPECT_THAT(s.take(), ElementsAre(step::hold_guest, step::compare));
  s.compared("in 2 pages", 2);
  EXPECT_THAT(s.take(), ElementsAre(step::let_go));
  EXPECT_EQ(s.failure(), (move_failure{7, cause::differs, target, "in 2 pages"}));
}

TEST(migration_target, resumes_the_guest_once_it_has_the_memory_the_handover_and_open_disks) {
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

TEST(migration_target, stops_if_the_vm_stays_on_the_source_or_arrives_by_another_decision) {
  for (const auto& vm : {stayed, vm_location{.generation = 9, .node = target, .placed = 41}}) {
    move_target t{target, 7, false};
    t.loaded(1);
    t.decide(vm, 2);
    EXPECT_THAT(t.take(), ElementsAre(step::end));
  }
}

}  // namespace
}  // namespace blixard::replication
