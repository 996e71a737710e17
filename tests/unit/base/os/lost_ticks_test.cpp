#include "runtime/base/os/lost_ticks.hpp"

#include <gtest/gtest.h>

#include <vector>

namespace blixard {
namespace {

struct sequence {
  const char* what;
  std::vector<std::uint64_t> come;  // in milliseconds; every 10 of them one is due
  std::vector<std::uint64_t> lost;
};

TEST(lost_ticks, are_those_that_a_late_timer_left_out) {
  const sequence table[] = {
      {"all in time", {100, 110, 120, 130}, {0, 0, 0, 0}},
      {"late, and not lost", {100, 119, 120, 139, 140}, {0, 0, 0, 0, 0}},
      {"two left out", {100, 135, 140, 150}, {0, 2, 0, 0}},
      {"the first was late, too", {107, 110, 120, 139, 140, 165}, {0, 0, 0, 0, 0, 1}},
      {"stood still for an hour", {100, 3'600'101, 3'600'110}, {0, 360'000 - 1, 0}},
  };
  for (const auto& t : table) {
    lost_ticks ticks(10);
    std::vector<std::uint64_t> lost;
    for (const auto at : t.come) lost.push_back(ticks.before(at));
    EXPECT_EQ(lost, t.lost) << t.what;
  }
}

}  // namespace
}  // namespace blixard
