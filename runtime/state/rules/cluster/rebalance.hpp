// The plan of `cluster rebalance`: a few live migrations and replica moves that even out the nodes.
// It is only a query; a workflow carries out the moves.
//
// The search is greedy. In each round it tries the VMs of the most loaded nodes, and takes the move
// that lowers this cost the most, summed over all nodes:
//
//   memory² / capacity  +  disk² / capacity  +  10 × memory that would be missing after a failure
//
// The squares are smallest when all nodes have the same share in use. The last term counts, for
// each other node that could fail, what its VMs would need here beyond the free memory. A move that
// copies a disk counts half, and one that gains little is not made.
//
// The cost is only an estimate. Whether a move is possible is decided by the placement code, and
// the reported risk by a forecast (forecast.hpp). VMs that would restart are never moved.
#pragma once

#include <cstdint>
#include <memory>

#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

inline constexpr std::uint32_t rebalance_moves_max = 100;

[[nodiscard]] std::unique_ptr<listing> list_rebalance_plan(const machine::tables& t,
                                                           const pb::Query& q,
                                                           const list_options& options);

}  // namespace blixard::state
