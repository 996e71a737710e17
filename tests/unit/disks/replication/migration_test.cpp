// Tests the state machines for the source and the target of a live migration: which step each takes
// next, and when the guest may resume.
#include "runtime/disks/replication/migration.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace blixard::replication {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using step = migration_step;
using cause = migration_failure::cause;

constexpr node_id source{1};
constexpr node_id target{2};
constexpr vm_location in_attempt{.generation = 7, .node = source, .placed = 30, .to = target};
constexpr vm_location stayed{.generation = 8, .node = source, .placed = 30};
constexpr vm_location handed_over{
    .generation = 8, .node = target, .placed = 40, .arrived_attempt = 7};

migration_source sending(disk_status disks = disk_status::open, bool verify = false) {
  migration_source s{source, false};
  auto vm = in_attempt;
  vm.verify = verify;
  s.decide(vm, 0);
  s.disks(disks, 0);
  EXPECT_TRUE(s.begin(7, 0));
  EXPECT_THAT(s.take_steps(), ElementsAre(step::suppress_pauses, step::send));
  return s;
}

migration_source handing_over() {
  auto s = sending();
  s.stopped(100);
  s.completed(130);
  EXPECT_THAT(s.take_steps(), ElementsAre(step::hold_guest, step::close_disks));
  EXPECT_FALSE(s.wanted());
  s.disks(disk_status::closed, 140);
  EXPECT_THAT(s.take_steps(), ElementsAre(step::release_locks));
  return s;
}

TEST(source_of_migration, proposes_the_handover_once_the_memory_is_sent_and_the_disks_are_closed) {
  auto s = handing_over();
  EXPECT_EQ(
      s.wanted(),
      (proposal{.what = change::hand_over, .replica = target, .vm_generation = 7, .still_ms = 30}));
  s.decide(handed_over, 150);
  EXPECT_THAT(s.take_steps(), ElementsAre(step::end));
  EXPECT_FALSE(s.wanted());
}

TEST(source_of_migration, without_disks_has_nothing_to_close) {
  auto s = sending(disk_status::none);
  s.completed(1);
  EXPECT_THAT(s.take_steps(), ElementsAre(step::hold_guest));
  EXPECT_TRUE(s.wanted());
}

TEST(source_of_migration, waits_for_busy_disks_and_pauses_an_emulated_guest_before_sending) {
  migration_source s{source, true};
  s.decide(in_attempt, 0);
  s.disks(disk_status::busy, 0);
  ASSERT_TRUE(s.begin(7, 0));
  EXPECT_THAT(s.take_steps(), ElementsAre(step::suppress_pauses));
  s.disks(disk_status::open, 5);
  EXPECT_THAT(s.take_steps(), ElementsAre(step::hold_guest, step::send));
}

TEST(source_of_migration, makes_each_attempt_only_once) {
  auto s = sending();
  s.failed("broken pipe", 1);
  EXPECT_THAT(s.take_steps(), ElementsAre(step::release_guest));
  EXPECT_EQ(s.failure(), (migration_failure{7, cause::message, target, "broken pipe"}));
  EXPECT_FALSE(s.begin(7, 2));
  auto next = in_attempt;
  ++next.generation;
  s.decide(next, 3);
  EXPECT_FALSE(s.failure());
  EXPECT_FALSE(s.begin(7, 4));
  EXPECT_TRUE(s.begin(8, 4));
}

TEST(source_of_migration, waits_for_qemus_final_status_after_the_migration_is_cancelled) {
  auto s = sending();
  s.decide(stayed, 1);
  EXPECT_THAT(s.take_steps(), ElementsAre(step::cancel));
  s.completed(2);
  EXPECT_THAT(s.take_steps(), ElementsAre(step::hold_guest, step::release_guest));
  EXPECT_FALSE(s.failure());
}

TEST(source_of_migration, resumes_after_proposing_the_handover_only_on_a_new_cluster_decision) {
  auto s = handing_over();
  s.lost("it is gone", 150);
  s.tick(10 * migration_timeout_ms);
  EXPECT_THAT(s.take_steps(), IsEmpty());
  EXPECT_TRUE(s.failure());
  EXPECT_FALSE(s.wanted());
  s.decide(stayed, 10 * migration_timeout_ms);
  EXPECT_THAT(s.take_steps(), ElementsAre(step::open_disks, step::release_guest));
}

TEST(source_of_migration, stops_the_guest_if_the_vm_has_run_on_another_node_and_returned) {
  auto s = handing_over();
  s.decide({.generation = 12, .node = source, .placed = 50}, 150);
  EXPECT_THAT(s.take_steps(), ElementsAre(step::end));
}

TEST(source_of_migration, aborts_when_the_targets_replica_is_marked_out) {
  auto s = sending();
  auto out = in_attempt;
  out.to = {};
  s.decide(out, 1);
  EXPECT_THAT(s.take_steps(), ElementsAre(step::cancel));
  EXPECT_EQ(s.failure()->why, cause::replica_out);
}

TEST(source_of_migration, aborts_when_the_transfer_stalls) {
  auto s = sending();
  s.sent({10, 100}, 1'000);
  s.sent({10, 100}, 2'000);
  ASSERT_EQ(s.wake_ms(), 1'000 + migration_timeout_ms);
  s.tick(*s.wake_ms() - 1);
  EXPECT_THAT(s.take_steps(), IsEmpty());
  s.tick(*s.wake_ms());
  EXPECT_THAT(s.take_steps(), ElementsAre(step::cancel));
  EXPECT_EQ(s.failure()->why, cause::stalled);
}

TEST(source_of_migration, without_a_downtime_limit_pauses_a_busy_guest) {
  auto s = sending();
  s.sent({sent_memory_multiple_max * 100 - 1, 100}, 1);
  EXPECT_THAT(s.take_steps(), IsEmpty());
  s.sent({sent_memory_multiple_max * 100, 100}, 2);
  EXPECT_THAT(s.take_steps(), ElementsAre(step::hold_guest));
}

/// A guest that dirties all of its memory during each pass, which takes 7 s.
struct busy_guest : ::testing::Test {
  static constexpr std::uint64_t memory_bytes = 7'000'000;

  void limit(std::uint32_t ms, bool may_exceed = false, bool is_urgent = false) {
    auto vm = in_attempt;
    vm.max_downtime_ms = ms;
    vm.may_exceed_downtime = may_exceed;
    vm.is_urgent = is_urgent;
    s.decide(vm, now_ms());
  }
  std::vector<step> send(std::uint64_t count, std::uint32_t throttle_percent) {
    passes += static_cast<std::uint32_t>(count);
    s.sent({passes * memory_bytes, memory_bytes, memory_bytes, passes, throttle_percent}, now_ms());
    return s.take_steps();
  }
  [[nodiscard]] std::uint64_t now_ms() const { return std::uint64_t{passes} * 7000; }

  migration_source s = sending();
  std::uint32_t passes = 0;
};

TEST_F(busy_guest, is_throttled_fully_and_then_stays_on_the_source) {
  limit(1000);
  EXPECT_EQ(s.switchover_ms(), 50U);
  EXPECT_THAT(send(10, 90), IsEmpty());
  EXPECT_EQ(s.switchover_ms(), 700U);
  EXPECT_THAT(send(throttled_multiple_max - 1, throttle_max_percent), IsEmpty());
  EXPECT_THAT(send(1, throttle_max_percent), ElementsAre(step::cancel));
  EXPECT_EQ(s.failure(), (migration_failure{7, cause::downtime, target, "", 1000, 10'000}));
}

TEST_F(busy_guest, stays_on_the_source_even_if_qemu_never_throttles_it) {
  limit(1000);
  EXPECT_THAT(send(total_multiple_max - 1, 0), IsEmpty());
  EXPECT_THAT(send(1, 0), ElementsAre(step::cancel));
}

TEST_F(busy_guest, gets_another_chance_when_the_limit_is_raised) {
  limit(1000);
  EXPECT_THAT(send(10, 90), IsEmpty());
  EXPECT_THAT(send(throttled_multiple_max - 1, throttle_max_percent), IsEmpty());
  limit(20'000);
  EXPECT_EQ(s.switchover_ms(), 14'000U);
  EXPECT_THAT(send(1, throttle_max_percent), IsEmpty());
}

TEST_F(busy_guest, is_paused_for_a_drain_once_the_throttling_has_failed) {
  limit(1000, true);
  EXPECT_THAT(send(10, 90), IsEmpty());
  EXPECT_THAT(send(throttled_multiple_max, throttle_max_percent), ElementsAre(step::hold_guest));
  s.stopped(now_ms());
  s.tick(now_ms() + 5000);
  EXPECT_FALSE(s.failure());
}

TEST_F(busy_guest, is_paused_early_for_a_host_shutdown) {
  limit(1000, true, true);
  EXPECT_THAT(send(sent_memory_multiple_max, 30), ElementsAre(step::hold_guest));
}

TEST_F(busy_guest, resumes_on_the_source_if_the_last_pass_reaches_the_limit) {
  limit(1000);
  s.stopped(100);
  s.resumed();
  s.tick(2000);
  s.stopped(2000);
  ASSERT_EQ(s.wake_ms(), 3000U);
  s.tick(3000);
  EXPECT_THAT(s.take_steps(), ElementsAre(step::cancel));
  EXPECT_EQ(s.failure(), (migration_failure{7, cause::downtime, target, "", 1000, 0}));
}

TEST(source_of_migration, does_not_hand_over_if_the_memory_differs) {
  auto s = sending(disk_status::open, true);
  s.completed(1);
  EXPECT_THAT(s.take_steps(), ElementsAre(step::hold_guest, step::compare));
  s.compared("in 2 pages", 2);
  EXPECT_THAT(s.take_steps(), ElementsAre(step::release_guest));
  EXPECT_EQ(s.failure(), (migration_failure{7, cause::differs, target, "in 2 pages"}));
}

TEST(target_of_migration, resumes_the_guest_once_it_has_the_memory_the_handover_and_open_disks) {
  migration_target t{target, 7, true};
  t.decide(in_attempt, 0);
  t.loaded(100);
  EXPECT_THAT(t.take_steps(), IsEmpty());
  t.decide(handed_over, 110);
  EXPECT_THAT(t.take_steps(), ElementsAre(step::open_disks));
  EXPECT_FALSE(t.still_ms());
  t.disks(disk_status::open, 125);
  EXPECT_THAT(t.take_steps(), ElementsAre(step::release_guest));
  EXPECT_EQ(t.still_ms(), 25U);
}

TEST(target_of_migration, stops_if_the_vm_stays_on_the_source_or_arrives_by_another_decision) {
  for (const auto& vm : {stayed, vm_location{.generation = 9, .node = target, .placed = 41}}) {
    migration_target t{target, 7, false};
    t.loaded(1);
    t.decide(vm, 2);
    EXPECT_THAT(t.take_steps(), ElementsAre(step::end));
  }
}

}  // namespace
}  // namespace blixard::replication
