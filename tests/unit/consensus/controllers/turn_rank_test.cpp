// The truth table for which replica is rebuilt first.
#include "runtime/consensus/controllers/turn_rank.hpp"

#include <gtest/gtest.h>

namespace blixard::consensus {
namespace {

TEST(turn_ranks, each_term_outweighs_all_later_ones) {
  constexpr bool no = false, yes = true;
  const struct {
    const char* claim;
    // troubled, used its turn, in the trash, usable replicas, large, waiting, -priority, idle,
    // since
    turn_rank first, second;
  } table[]{
      {"any copy that works goes before one that fails",
       {no, yes, yes, 2, yes, yes, 0, yes, 9},
       {yes, no, no, 1, no, no, -900, no, 1}},
      {"stalled copies take turns",
       {yes, no, yes, 2, yes, yes, 0, yes, 9},
       {yes, yes, no, 1, no, no, -900, no, 1}},
      {"a deleted VM's last replica waits for a VM that has two",
       {no, no, no, 2, yes, yes, 0, yes, 9},
       {no, no, yes, 1, no, no, -900, no, 1}},
      {"the disk with fewer replicas goes first, whatever its size",
       {no, no, no, 1, yes, yes, 0, yes, 9},
       {no, no, no, 2, no, no, -900, no, 1}},
      {"a small disk displaces a large one",
       {no, no, no, 1, no, yes, 0, yes, 9},
       {no, no, no, 1, yes, no, -900, no, 1}},
      {"a higher priority does not displace a copy that has begun",
       {no, no, no, 1, yes, no, 0, yes, 9},
       {no, no, no, 1, yes, yes, -900, no, 1}},
      {"a stopped VM with a higher priority goes before a running one",
       {no, no, no, 1, yes, yes, -900, yes, 9},
       {no, no, no, 1, yes, yes, -500, no, 1}},
      {"a disk in use goes before an idle one",
       {no, no, no, 1, yes, yes, -500, no, 9},
       {no, no, no, 1, yes, yes, -500, yes, 1}},
      {"otherwise the replica that has waited longest goes first",
       {no, no, no, 1, yes, yes, -500, no, 1},
       {no, no, no, 1, yes, yes, -500, no, 9}},
  };
  for (const auto& row : table) EXPECT_TRUE(row.first < row.second) << row.claim;
}

}  // namespace
}  // namespace blixard::consensus
