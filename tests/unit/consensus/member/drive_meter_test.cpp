// Tests when a node considers the drive of its log slow, stalled or hung.
#include "runtime/consensus/member/drive_meter.hpp"

#include <gtest/gtest.h>

namespace blixard::consensus {
namespace {

constexpr std::uint64_t one_ms = 1'000'000;

drive_status after_syncs(std::initializer_list<std::uint64_t> durations_ms) {
  drive_meter meter;
  for (const auto took : durations_ms) {
    meter.tick(took * one_ms);
    meter.synced(took * one_ms);
  }
  return meter.status();
}

TEST(drive_meter, a_drive_is_slow_after_three_slow_syncs_or_one_stall) {
  EXPECT_FALSE(after_syncs({1000, 1000, 1000}).is_slow());
  EXPECT_FALSE(after_syncs({5, 3000, 3000}).is_slow());
  EXPECT_EQ(after_syncs({4000, 2000, 3000}).sync_ms, 2000U);
  EXPECT_TRUE(after_syncs({5, 5, 15'000}).is_stalled());
  EXPECT_TRUE(after_syncs({11'000, 8000, 8000}).is_stalled()) << "its state must not flap";
  EXPECT_FALSE(after_syncs({15'000, 15'000, 5}).is_slow());
}

TEST(drive_meter, a_drive_is_hung_after_a_silent_minute_until_it_responds) {
  drive_meter meter;
  meter.tick(59'999 * one_ms);
  EXPECT_TRUE(meter.status().is_stalled());
  EXPECT_FALSE(meter.status().is_hung());
  meter.tick(one_ms);
  EXPECT_TRUE(meter.status().is_hung());
  meter.synced(60'000 * one_ms);
  EXPECT_FALSE(meter.status().is_hung());
}

TEST(drive_meter, a_process_that_was_stopped_during_a_sync_does_not_blame_its_drive) {
  drive_meter meter;
  meter.tick(10 * one_ms);
  meter.synced(120'000 * one_ms);
  EXPECT_FALSE(meter.status().is_slow());
}

}  // namespace
}  // namespace blixard::consensus
