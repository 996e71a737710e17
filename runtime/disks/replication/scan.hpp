// How far the comparison of one copy with the local file is (relay_verify.cpp).
//
//   todo ──compared while the guest runs──► equal
//     ▲                └──► suspects ──┐
//     └──────────── the next pass ─────┘
//   todo ──compared while it stands still──► equal, or bad
#pragma once

#include <cstdint>

#include "runtime/disks/replication/decision.hpp"
#include "runtime/disks/replication/range_set.hpp"

namespace blixard::replication {

struct scan {
  scan(node_id copy, std::uint64_t ranges)
      : todo(ranges), suspects(ranges), bad(ranges), found{.node = copy} {
    todo.insert_all();
  }

  range_set todo;            // in this pass
  range_set suspects;        // differed in it, maybe because the guest wrote there
  range_set bad;             // differ, or cannot be read there: what a repair overwrites
  std::uint32_t passes = 0;  // that have ended
  finding found;
  std::uint64_t unreadable_here = 0;
  bool done = false;
};

}  // namespace blixard::replication
