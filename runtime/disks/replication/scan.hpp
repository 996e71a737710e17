// The progress of verifying the mirroring replicas and the local file (relay_verify.cpp).
//
//   todo ──compared while the guest runs──► equal
//     ▲                └──► suspects ──┐
//     └──────────── the next pass ─────┘
//   todo ──compared while the guest is paused──► equal
//                    └──► unjudged ──looked up──► the tally
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <utility>
#include <vector>

#include "runtime/disks/replication/range_set.hpp"
#include "runtime/disks/replication/tally.hpp"

namespace blixard::replication {

struct scan {
  scan(node_id self, std::vector<node_id> mirroring, std::uint64_t ranges)
      : others(std::move(mirroring)),
        compared(others.empty() ? std::vector{self} : others),
        found(self, others, true),
        todo(ranges),
        suspects(ranges),
        failed(ranges) {
    todo.insert_all();
    for (const auto node : compared) untracked.emplace(node, ranges);
  }

  /// The reads of the same ranges in all replicas.
  struct reading {
    range_run ranges;
    block_versions first;  // of the first range
    std::size_t awaited = 0;
    std::uint64_t differ = 0;          // as in verify_result, or the local checksum is wrong
    std::uint64_t holes = UINT64_MAX;  // the ranges after these that are holes in all files
    std::uint64_t since_ms = 0;
    /// The guest has been paused throughout, and the replicas had every write.
    bool is_conclusive = false;
    bool has_failed = false;
  };

  const std::vector<node_id> others;
  /// Those that are still compared with the local replica. Without others, it is only read.
  std::vector<node_id> compared;
  tally found;
  range_set todo;      // still to be compared in this pass
  range_set suspects;  // differed in this pass, possibly because of a guest write
  range_set failed;    // part of a read that failed; each is read again alone
  std::map<node_id, range_set> untracked;     // may differ, but were too many for the tally
  std::map<std::uint64_t, reading> readings;  // by their first range
  std::vector<block_versions> unjudged;
  std::size_t looked_up = 0;  // the remote versions of unjudged.back() that have been
  std::uint32_t passes = 0;   // completed passes
  bool has_mark = false;      // a new list of checksums has begun
  bool done = false;
};

}  // namespace blixard::replication
