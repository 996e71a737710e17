// Tests that the relay allocates no memory for a write while the replica is in sync, on the whole
// path from QEMU's socket to the remote node and back.
#include <gtest/gtest.h>

#include "tests/bench/allocations.hpp"
#include "tests/unit/disks/relay_by_hand.hpp"

namespace blixard::disks {
namespace {

TEST(relay, allocates_nothing_for_a_write) {
  test::relay_by_hand relay;
  for (int i = 0; i < 200; ++i) relay.write();
  const auto before = bench::allocations();
  for (int i = 0; i < 5'000; ++i) relay.write();
  EXPECT_EQ(bench::allocations(), before);
  EXPECT_TRUE(relay.is_replicated());
}

}  // namespace
}  // namespace blixard::disks
