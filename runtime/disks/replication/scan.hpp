// The progress of verifying one replica against the local file (relay_verify.cpp).
//
//   todo ──compared while the guest runs──► equal
//     ▲                └──► suspects ──┐
//     └──────────── the next pass ─────┘
//   todo ──compared while the guest is paused──► equal
//                    └──► unjudged ──looked up──► left ──repaired──► equal
#pragma once

#include <cstdint>
#include <vector>

#include "runtime/disks/replication/decision.hpp"
#include "runtime/disks/replication/range_set.hpp"

namespace blixard::replication {

struct scan {
  scan(node_id replica, std::uint64_t ranges)
      : todo(ranges), suspects(ranges), failed(ranges), bad(ranges), found{.node = replica} {
    todo.insert_all();
  }

  range_set todo;      // still to be compared in this pass
  range_set suspects;  // differed in this pass, possibly because of a guest write
  range_set failed;    // part of a read that failed; each is read again alone
  range_set bad;       // differ or are unreadable on the replica, and have not been repaired
  std::vector<difference> unjudged;  // with the local checksum first
  std::vector<difference> left;      // all differences among `bad`
  std::uint32_t passes = 0;          // completed passes
  finding found;
  std::uint64_t unreadable_locally = 0;
  std::uint64_t rewritten_locally = 0;
  bool done = false;
};

}  // namespace blixard::replication
