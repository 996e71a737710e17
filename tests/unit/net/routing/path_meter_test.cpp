// Tests the verdicts on a path, and the choice between two networks.
#include "runtime/net/routing/path_meter.hpp"

#include <gtest/gtest.h>

namespace blixard::routing {
namespace {

struct metered_path : ::testing::Test {
  void SetUp() override { meter.set_connected(true); }
  path_verdict after(int seconds, std::uint32_t lost_of_100 = 0) {
    for (int i = 0; i < seconds; ++i) meter.count(100, lost_of_100, now += path_meter::second_ns);
    return meter.verdict(now);
  }
  path_meter meter;
  std::uint64_t now = path_meter::second_ns;
};

TEST_F(metered_path, regular_loss_is_a_fault_and_one_burst_is_not) {
  EXPECT_EQ(after(1, 90), path_verdict::sound);
  EXPECT_EQ(after(120), path_verdict::sound);
  EXPECT_EQ(after(30, 1), path_verdict::sound);
  EXPECT_EQ(after(10, 3), path_verdict::lossy);
  EXPECT_EQ(after(10, 1), path_verdict::lossy) << "the verdict does not waver at its threshold";
  EXPECT_EQ(after(10, 20), path_verdict::failing);
  EXPECT_EQ(after(30), path_verdict::sound);
}

TEST_F(metered_path, three_interruptions_are_flapping_until_the_first_is_ten_minutes_old) {
  for (int i = 0; i < 3; ++i) {
    EXPECT_EQ(after(100), path_verdict::sound);
    meter.interrupted(now);
    meter.interrupted(now);  // by another connection
  }
  EXPECT_EQ(after(399), path_verdict::flapping);
  EXPECT_EQ(after(1), path_verdict::sound);
}

TEST_F(metered_path, two_failed_probes_in_a_row_show_that_large_packets_vanish) {
  for (const bool has_passed : {false, true, false}) meter.probed(has_passed);
  EXPECT_EQ(after(1), path_verdict::sound);
  meter.probed(false);
  EXPECT_EQ(after(1), path_verdict::drops_large);
  meter.set_connected(false);
  EXPECT_EQ(after(1), path_verdict::unreachable);
}

TEST(network_choice, leaves_the_first_network_quickly_and_returns_slowly) {
  network_choice choice;
  std::uint64_t now = 0;
  const auto seconds_to_change = [&](path_verdict first, path_verdict second) {
    const bool was_second = choice.is_second();
    for (int seconds = 1; seconds < 1000; ++seconds) {
      choice.update(first, second, now += path_meter::second_ns);
      if (choice.is_second() != was_second) return seconds;
    }
    return 0;
  };
  EXPECT_EQ(seconds_to_change(path_verdict::lossy, path_verdict::lossy), 0);
  EXPECT_EQ(seconds_to_change(path_verdict::unreachable, path_verdict::unreachable), 0);
  EXPECT_EQ(seconds_to_change(path_verdict::unreachable, path_verdict::lossy), 2);
  EXPECT_EQ(seconds_to_change(path_verdict::sound, path_verdict::sound), 10);
  EXPECT_EQ(seconds_to_change(path_verdict::drops_large, path_verdict::sound), 2);
  EXPECT_EQ(seconds_to_change(path_verdict::flapping, path_verdict::sound), 60);
  EXPECT_EQ(seconds_to_change(path_verdict::lossy, path_verdict::sound), 60);
  EXPECT_EQ(seconds_to_change(path_verdict::lossy, path_verdict::sound), 0);
}

}  // namespace
}  // namespace blixard::routing
