// Tests restarting and cleaning up the uplink process, which connects a node's private network
// namespace to the outside.
#include "runtime/network/host/uplink.hpp"

#include <gtest/gtest.h>
#include <stdlib.h>
#include <unistd.h>

#include "runtime/network/host/private_namespace.hpp"
#include "runtime/network/plan/tools.hpp"

namespace blixard::network {
namespace {

using namespace std::chrono_literals;

TEST(uplink, is_restarted_with_exponential_back_off_if_it_exits_immediately) {
  auto pause = 0s;
  std::vector<std::chrono::seconds> all(9);
  for (auto& next : all) next = pause = next_restart_delay(pause, 0s);
  EXPECT_EQ(all, (std::vector{1s, 2s, 4s, 8s, 16s, 32s, 60s, 60s, 60s}));
  EXPECT_EQ(next_restart_delay(pause, 3600s), 0s)
      << "an uplink that ran for a long time is restarted immediately";
}

TEST(private_namespace,
     the_uplink_of_an_earlier_incarnation_is_killed_even_if_its_namespace_is_gone) {
  std::string directory = ::testing::TempDir() + "own-space-XXXXXX";
  ASSERT_NE(::mkdtemp(directory.data()), nullptr);
  const auto uplink =
      persistent_process::begin({find_tool("sleep"), "infinity"}, directory,
                                [](int ready) { return ::write(ready, "1", 1) == 1; });
  ASSERT_TRUE(uplink.is_running());
  uplink.keep(directory + "/network-uplink");
  private_namespace::remove_leftovers(directory);
  EXPECT_FALSE(uplink.is_running()) << "a leftover uplink would keep its ports bound";
  uplink.end();
  EXPECT_EQ(::rmdir(directory.c_str()), 0) << "no files may remain";
}

}  // namespace
}  // namespace blixard::network
