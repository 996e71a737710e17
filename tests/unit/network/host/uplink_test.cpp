// The way out of a namespace of the node's own, when it ends.
#include "runtime/network/host/uplink.hpp"

#include <gtest/gtest.h>
#include <stdlib.h>
#include <unistd.h>

#include "runtime/network/host/private_namespace.hpp"
#include "runtime/network/plan/tools.hpp"

namespace blixard::network {
namespace {

using namespace std::chrono_literals;

TEST(uplink, one_that_ends_at_once_is_tried_ever_less_often) {
  auto pause = 0s;
  std::vector<std::chrono::seconds> all(9);
  for (auto& next : all) next = pause = next_pause(pause, 0s);
  EXPECT_EQ(all, (std::vector{1s, 2s, 4s, 8s, 16s, 32s, 60s, 60s, 60s}));
  EXPECT_EQ(next_pause(pause, 3600s), 0s) << "one that has lived long is made again at once";
}

TEST(private_namespace, what_is_left_of_a_former_life_goes_though_its_namespace_has_gone) {
  std::string directory = ::testing::TempDir() + "own-space-XXXXXX";
  ASSERT_NE(::mkdtemp(directory.data()), nullptr);
  const auto uplink =
      persistent_process::begin({find_tool("sleep"), "infinity"}, directory,
                                [](int ready) { return ::write(ready, "1", 1) == 1; });
  ASSERT_TRUE(uplink.lives());
  uplink.keep(directory + "/network-uplink");
  private_namespace::clear_away(directory);
  EXPECT_FALSE(uplink.lives()) << "it would keep its ports";
  uplink.end();
  EXPECT_EQ(::rmdir(directory.c_str()), 0) << "nothing is left";
}

}  // namespace
}  // namespace blixard::network
