// The progress of verifying one replica against the local file (relay_verify.cpp).
//
//   todo ──compared while the guest runs──► equal
//     ▲                └──► suspects ──┐
//     └──────────── the next pass ─────┘
//   todo ──compared while the guest is paused──► equal, or bad
#pragma once

#include <cstdint>

#include "runtime/disks/replication/decision.hpp"
#include "runtime/disks/replication/range_set.hpp"

namespace blixard::replication {

struct scan {
  scan(node_id replica, std::uint64_t ranges)
      : todo(ranges), suspects(ranges), bad(ranges), found{.node = replica} {
    todo.insert_all();
  }

  range_set todo;            // still to be compared in this pass
  range_set suspects;        // differed in this pass, possibly because of a guest write
  range_set bad;             // differ or are unreadable on the replica; a repair rewrites them
  std::uint32_t passes = 0;  // completed passes
  finding found;
  std::uint64_t unreadable_locally = 0;
  bool done = false;
};

}  // namespace blixard::replication
