// The truth table for which node's replicas survive a rescue.
#include "runtime/state/rules/data/rescue_rank.hpp"

#include <gtest/gtest.h>

namespace blixard::state {
namespace {

TEST(rescue_ranks, each_term_outweighs_all_later_ones) {
  constexpr auto in_sync = rescue_rank::in_sync;
  const struct {
    const char* claim;
    // system disk, disks, stamp, full length, mounted, usable, the VM's node
    rescue_rank survives, is_given_up;
  } table[]{
      {"an old system disk alone beats the newest data disks",
       {true, 1, 1, false, false, false, false},
       {false, 3, in_sync, true, true, true, true}},
      {"all disks in an old state beat some in the newest",
       {true, 3, 1, false, false, false, false},
       {true, 2, in_sync, true, true, true, true}},
      {"a shortened replica that is in sync beats an outdated one",
       {true, 2, in_sync, false, false, false, false},
       {true, 2, 900, true, true, true, true}},
      {"of two outdated replicas, the later one wins",
       {true, 2, 900, false, false, false, false},
       {true, 2, 899, true, true, true, true}},
      {"a whole file is worth waiting for its pool to be mounted",
       {true, 2, in_sync, true, false, false, false},
       {true, 2, in_sync, false, true, true, true}},
      {"a mounted pool beats one that is not",
       {true, 2, in_sync, true, true, false, false},
       {true, 2, in_sync, true, false, true, true}},
      {"a usable replica is worth a move",
       {true, 2, in_sync, true, true, true, false},
       {true, 2, in_sync, true, true, false, true}},
      {"otherwise the VM stays on its node",
       {true, 2, in_sync, true, true, true, true},
       {true, 2, in_sync, true, true, true, false}},
  };
  for (const auto& row : table) EXPECT_TRUE(row.survives > row.is_given_up) << row.claim;
}

}  // namespace
}  // namespace blixard::state
