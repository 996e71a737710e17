// Tests the estimate of how many syncs an entry waits for
// (runtime/consensus/storage/sync_waits.hpp).
#include "runtime/consensus/storage/sync_waits.hpp"

#include <gtest/gtest.h>

namespace blixard::storage {
namespace {

constexpr auto one = sync_waits::one;

TEST(sync_waits, an_entry_on_an_idle_disk_waits_for_one_sync) {
  sync_waits w;
  EXPECT_EQ(w.of(5), one);
  w.synced(100, 200);
  EXPECT_EQ(w.of(200), one);
  EXPECT_EQ(w.of(1000), one);
}

TEST(sync_waits, an_entry_that_arrives_during_a_sync_also_waits_for_its_remainder) {
  sync_waits w;
  w.synced(100, 200);
  EXPECT_EQ(w.of(150), one + one / 2);
  EXPECT_EQ(w.of(175), one + one / 4);
}

TEST(sync_waits, an_entry_that_missed_a_sync_waits_for_two) {
  sync_waits w;
  w.synced(100, 200);
  EXPECT_EQ(w.of(100), 2 * one);
  EXPECT_EQ(w.of(50), 2 * one);
}

TEST(sync_waits, back_to_back_syncs_average_one_and_a_half_waits) {
  sync_waits w;
  std::uint64_t sum = 0;
  for (std::uint64_t sync = 0; sync < 100; ++sync) {
    w.synced(sync * 100, sync * 100 + 100);
    for (std::uint64_t at = 0; at < 100; ++at) sum += w.of(sync * 100 + at);
  }
  EXPECT_NEAR(static_cast<double>(sum) / 10'000 / one, 1.5, 0.01);
}

}  // namespace
}  // namespace blixard::storage
