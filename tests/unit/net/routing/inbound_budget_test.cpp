// Tests the memory budget for data received from clients.
#include "runtime/net/routing/inbound_budget.hpp"

#include <gtest/gtest.h>

namespace blixard::routing {
namespace {

TEST(inbound_budget, partial_frames_may_use_at_most_half_of_the_budget) {
  inbound_budget b{1000};
  EXPECT_TRUE(b.take(inbound_use::partial_frames, 400));
  EXPECT_FALSE(b.take(inbound_use::partial_frames, 101));
  EXPECT_TRUE(b.take(inbound_use::partial_frames, 100));
  EXPECT_TRUE(b.take(inbound_use::requests, 500));
  EXPECT_FALSE(b.take(inbound_use::requests, 1));
  EXPECT_EQ(b.refused(inbound_use::partial_frames).get(), 1u);
  EXPECT_EQ(b.refused(inbound_use::requests).get(), 1u);
}

TEST(inbound_budget, returned_bytes_are_available_to_any_use) {
  inbound_budget b{1000};
  EXPECT_TRUE(b.take(inbound_use::requests, 1000));
  b.give_back(inbound_use::requests, 600);
  EXPECT_TRUE(b.take(inbound_use::held, 600));
  EXPECT_FALSE(b.take(inbound_use::held, 1));
  EXPECT_EQ(b.bytes(inbound_use::requests).get(), 400u);
}

TEST(inbound_budget, each_use_is_granted_one_allocation_of_any_size) {
  inbound_budget b{1000};
  EXPECT_TRUE(b.take(inbound_use::requests, 5000));
  EXPECT_TRUE(b.take(inbound_use::partial_frames, 5000));
  EXPECT_FALSE(b.take(inbound_use::partial_frames, 1));
  b.give_back(inbound_use::partial_frames, 5000);
  EXPECT_TRUE(b.take(inbound_use::partial_frames, 1));
}

}  // namespace
}  // namespace blixard::routing
