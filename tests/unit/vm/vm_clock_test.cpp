#include "runtime/vm/vm_clock.hpp"

#include <gtest/gtest.h>

namespace blixard::vm {
namespace {

TEST(vm_clock, time_during_an_outage_does_not_count_towards_deadlines) {
  vm_clock clock;
  EXPECT_EQ(clock.at(100), 100U);
  EXPECT_EQ(clock.when(130), 130U);
  clock.run(false, 110);
  clock.run(false, 120);  // stopping twice has no effect
  EXPECT_EQ(clock.at(500), 110U);
  EXPECT_EQ(clock.when(130), std::nullopt) << "no deadline is due while the clock is stopped";
  clock.run(true, 1110);
  EXPECT_EQ(clock.at(1110), 110U);
  EXPECT_EQ(clock.when(130), 1130U) << "20 ms remained when the clock stopped";
  clock.run(false, 1120);
  clock.run(true, 1220);
  EXPECT_EQ(clock.at(1230), 130U) << "both outages are subtracted";
  EXPECT_EQ(clock.when(std::nullopt), std::nullopt);
}

}  // namespace
}  // namespace blixard::vm
