// Tests the order and the time limit of the turns of warm starts.
#include "runtime/vm/host/start_queue.hpp"

#include <gtest/gtest.h>

namespace blixard::vm {
namespace {

TEST(start_queue, a_free_turn_goes_to_the_vm_that_has_waited_longest) {
  start_queue queue{2};
  EXPECT_TRUE(queue.ask(1, 0));
  EXPECT_TRUE(queue.ask(2, 0));
  EXPECT_TRUE(queue.ask(1, 1)) << "it still has its turn";
  for (const std::uint64_t vm : {9, 3, 4}) EXPECT_FALSE(queue.ask(vm, 1));
  EXPECT_FALSE(queue.is_next(9));
  queue.leave(2);
  EXPECT_FALSE(queue.ask(3, 2));
  EXPECT_TRUE(queue.is_next(9));
  EXPECT_TRUE(queue.ask(9, 2));
  EXPECT_FALSE(queue.ask(3, 2));
}

TEST(start_queue, a_cancelled_start_blocks_nobody) {
  start_queue queue{1};
  EXPECT_TRUE(queue.ask(1, 0));
  EXPECT_FALSE(queue.ask(2, 0));
  EXPECT_FALSE(queue.ask(3, 0));
  queue.leave(2);
  queue.leave(1);
  EXPECT_TRUE(queue.ask(3, 0));
}

TEST(start_queue, a_start_that_hangs_loses_its_turn) {
  start_queue queue{1};
  EXPECT_TRUE(queue.ask(1, 10));
  EXPECT_FALSE(queue.ask(2, 9 + start_queue::turn_max_ms));
  EXPECT_TRUE(queue.ask(2, 10 + start_queue::turn_max_ms));
  queue.leave(1);
  EXPECT_FALSE(queue.ask(3, 10 + start_queue::turn_max_ms)) << "the turn is not freed twice";
}

}  // namespace
}  // namespace blixard::vm
