// Copies that may be behind: what the guest hears when, and what is left when it ends.
#include "runtime/disks/replication/send_order.hpp"
#include "tests/unit/disks/replication/rig.hpp"

namespace blixard::replication {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

constexpr std::uint64_t lag_ms = 10'000;

/// The guest runs, and the copy on node 2 may be behind.
struct lag : ::testing::Test {
  rig r = rig::running(2, 10'000, lag_ms);

  /// The numbers that the copy is to get writes by.
  std::vector<std::uint32_t> sent() {
    std::vector<std::uint32_t> numbers;
    for (const auto& a : r.look(kind::forward)) {
      EXPECT_TRUE(a.late);
      numbers.push_back(a.job);
    }
    return numbers;
  }
};

TEST_F(lag, a_write_and_a_flush_are_done_at_once_and_sent_all_the_same) {
  r->write(0, {1, 1}, r.now());
  r->flush(1, r.now());
  EXPECT_THAT(r.answers(), ElementsAre(0, 1));
  EXPECT_EQ(sent().size(), 2U);
}

TEST_F(lag, the_guest_waits_when_the_oldest_is_nearly_too_late_and_goes_on_when_it_is_there) {
  r->write(0, {1, 1}, r.now());
  r.answers();
  for (int n = 0; n < 8; ++n) {  // it lives
    r.pass(1'000);
    r->heard(there, r.now());
  }
  r->write(1, {2, 1}, r.now());
  EXPECT_THAT(r.answers(), IsEmpty());
  const auto numbers = sent();
  ASSERT_EQ(numbers.size(), 2U);
  r->arrived(there, numbers[0], r.now());
  EXPECT_THAT(r.answers(), ElementsAre(1));
}

// Else a guest that started from it could lack what was told long ago.
TEST_F(lag, a_copy_that_is_further_behind_than_it_may_be_is_a_good_one_no_more) {
  r->write(0, {1, 1}, r.now());
  ASSERT_THAT(r.answers(), ElementsAre(0));
  for (std::uint64_t passed = 0; passed < lag_ms; passed += 1'000) {
    EXPECT_EQ(r.mode_of(there), mode::in_step);
    r.pass(1'000);
    r->heard(there, r.now());  // it lives
    r.work();
  }
  r->tick(r.now());
  EXPECT_EQ(r.mode_of(there), mode::held);
  r.work();
  EXPECT_TRUE(r.wants(change::out, there));
}

TEST_F(lag, what_is_under_way_is_bounded) {
  std::uint32_t done = 0;
  for (std::uint32_t n = 0; n < 2 * late_ranges_max; ++n) {
    r->write(0, {n, 1}, r.now());
    if (r.answers().empty()) break;
    ++done;
  }
  EXPECT_EQ(done, late_ranges_max);
}

TEST_F(lag, of_a_copy_that_is_lost_nothing_is_forgotten) {
  r->write(0, {1, 1}, r.now());
  r->write(1, {5, 1}, r.now());
  r.look();
  r->lost(there, "gone", r.now());
  r->write(2, {9, 1}, r.now());
  EXPECT_THAT(r.answers(), IsEmpty()) << "the cluster has it for a good one still";
  r.work();
  ASSERT_TRUE(r.wants(change::out, there));
  r.decide_state(there, copy_state::out);
  EXPECT_THAT(r.answers(), ElementsAre(2));
  r.pass(1'000);
  r.connect(there, whole(6));
  std::uint64_t copied = 0;
  for (const auto& s : r.catch_up()) copied += s.count;
  EXPECT_GE(copied, 3U);
}

TEST_F(lag, an_end_is_in_order_when_the_copy_has_everything_on_its_disk) {
  r->write(0, {1, 1}, r.now());
  const auto numbers = sent();
  r->ended(true, r.now());
  r.work();
  EXPECT_FALSE(r->wanted());
  EXPECT_FALSE(r->is_finished());
  r->arrived(there, numbers[0], r.now());
  const auto done = r.work();
  EXPECT_EQ(std::ranges::count(done, kind::sync, &action::what), 1);
  EXPECT_TRUE(r.wants(change::close));
}

TEST_F(lag, nothing_is_read_from_a_copy_that_lacks_something) {
  EXPECT_TRUE(r->is_in_step(there));
  r->write(0, {1, 1}, r.now());
  EXPECT_FALSE(r->is_in_step(there));
}

TEST(send_order, nothing_behind_a_flush_leaves_before_that_is_answered) {
  send_order<int> order;
  order.put(1, false);
  order.put(2, true);
  order.put(3, false);
  EXPECT_EQ(order.next(), 1);
  EXPECT_EQ(order.next(), 2);
  EXPECT_EQ(order.next(), std::nullopt);
  order.flushed();
  EXPECT_EQ(order.next(), 3);
  EXPECT_EQ(order.next(), std::nullopt);
}

}  // namespace
}  // namespace blixard::replication
