// The tasks that check, copy and verify idle disks (idle_replicas.hpp), and the test of whether a
// local replica matches the cluster's record and so may be their source. Pure.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::replication {

struct idle_task {
  std::string key;               // names the disks for the log: "shop/data", or "of VM 7"
  std::string disk;              // the disk's UUID as text
  std::uint64_t generation = 0;  // the generation that this task refers to
  node_id to;                    // the target; unset: only check the local replica
  std::string address;           // the target's host:port
  std::uint64_t stamp = 0;       // minimum generation of the local stamp; 0: never stamped
  /// The size of a disk that has never been written to, which is created if it is missing. 0 for
  /// all other disks.
  std::uint64_t fresh_bytes = 0;
  std::string pool = {};    // where such a disk is created
  std::uint32_t index = 0;  // of the disk, among those of its VM
  /// The replicas, with the addresses of those that are up, and the verification if that is the
  /// task. `open` says that the last guest was killed.
  decision rules = {};
  bool only_reads = false;    // reads what a copy to the target would, and leaves the target alone
  bool is_suspended = false;  // saved memory may hold data from the local replica
  /// For `disk undo`: the local disk from which this one is created, and its set of saved blocks.
  std::string undone_from = {};
  std::int64_t saved_ms = 0;
  turn_state turn = turn_state::none;  // of the target
  /// That of its turn. A change does not make it another task.
  struct limit {
    std::uint64_t bytes_per_second = 0;
    friend bool operator==(limit, limit) { return true; }
  } bandwidth = {};
  friend bool operator==(const idle_task&, const idle_task&) = default;
};

/// The progress of a task that copies or verifies a disk.
struct idle_progress {
  std::uint32_t percent = 0;
  std::uint32_t seconds_left = 0;
  std::string discarded_map = {};       // why the task compares everything, if it does
  std::string failure = {};             // why the target has failed, if it has
  std::optional<proposal> result = {};  // what it has found, at its end
  turn_request turn = {};
};

/// Returns the reason why the replica must not be used as a source, or null if it may. `at_least`
/// is the stamp generation that the cluster has recorded; 0 means that the disk was never stamped.
[[nodiscard]] inline const char* why_unusable_as_source(const stamp& local,
                                                        std::uint64_t at_least) noexcept {
  if (local.status == stamp::condition::inconsistent)
    return "the local disk is only partly resynchronised";
  if (local.status == stamp::condition::shortened) return "the local disk has lost its end";
  return proves(local, {.stamp = at_least}) ? nullptr : "the local disk is older than expected";
}

}  // namespace blixard::replication
