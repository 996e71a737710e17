// Tests that a write that hangs holds up nobody, and that no request is lost behind it.
#include "runtime/base/os/background_writer.hpp"

#include <gtest/gtest.h>

#include <atomic>
#include <future>

namespace blixard {
namespace {

TEST(background_writer, requests_behind_a_hung_write_become_one_write) {
  std::promise<void> has_begun;
  std::promise<void> drive_answers;
  std::atomic<int> calls{0};
  {
    background_writer writer{"test", [&] {
                               if (++calls != 1) return;
                               has_begun.set_value();
                               drive_answers.get_future().wait();
                             }};
    writer.request();
    has_begun.get_future().wait();
    for (int i = 0; i < 100; ++i) writer.request();
    EXPECT_FALSE(writer.wait(std::chrono::milliseconds{1}));
    drive_answers.set_value();
    EXPECT_TRUE(writer.wait(std::chrono::hours{1}));
    EXPECT_EQ(calls, 2);
  }
  EXPECT_EQ(calls, 3) << "it writes once more at the end";
}

}  // namespace
}  // namespace blixard
