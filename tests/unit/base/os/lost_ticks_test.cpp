// Tests counting the ticks that a periodic timer skips when it fires late.
#include "runtime/base/os/lost_ticks.hpp"

#include <gtest/gtest.h>

#include <vector>

namespace blixard {
namespace {

struct sequence {
  const char* what;
  std::vector<std::uint64_t> arrivals;  // milliseconds; a tick is due every 10 ms
  std::vector<std::uint64_t> lost;
};

TEST(lost_ticks, counts_the_ticks_that_a_late_timer_skipped) {
  const sequence table[] = {
      {"all on time", {100, 110, 120, 130}, {0, 0, 0, 0}},
      {"late but not lost", {100, 119, 120, 139, 140}, {0, 0, 0, 0, 0}},
      {"two skipped", {100, 135, 140, 150}, {0, 2, 0, 0}},
      {"the first was late, too", {107, 110, 120, 139, 140, 165}, {0, 0, 0, 0, 0, 1}},
      {"paused for an hour", {100, 3'600'101, 3'600'110}, {0, 360'000 - 1, 0}},
  };
  for (const auto& t : table) {
    lost_ticks ticks(10);
    std::vector<std::uint64_t> lost;
    for (const auto at : t.arrivals) lost.push_back(ticks.before(at));
    EXPECT_EQ(lost, t.lost) << t.what;
  }
}

}  // namespace
}  // namespace blixard
