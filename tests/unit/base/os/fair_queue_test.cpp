// Tests the bounded queue that serves its owners in round-robin order.
#include "runtime/base/os/fair_queue.hpp"

#include <gtest/gtest.h>

#include <string>

namespace blixard {
namespace {

TEST(fair_queue, limits_each_owner_and_serves_owners_in_turn) {
  fair_queue<char> queue(3, 5);
  for (const char item : {'1', '2', '3'}) queue.push("ann", item);
  EXPECT_FALSE(queue.has_capacity("ann"));
  for (const char item : {'x', 'y'}) {
    ASSERT_TRUE(queue.has_capacity("bob"));
    queue.push("bob", item);
  }
  EXPECT_FALSE(queue.has_capacity("eve"));
  std::string order;
  while (!queue.empty()) order += queue.pop();
  EXPECT_EQ(order, "1x2y3");
  EXPECT_TRUE(queue.has_capacity("ann"));
}

}  // namespace
}  // namespace blixard
