// The data that the relay exchanges with the cluster. A decision is the cluster's current record of
// a VM's replicas, and a proposal is a change that the relay requests. They correspond to pb::Vm
// and pb::CopiesChange, without depending on Protobuf.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "messages/ids.hpp"

namespace blixard::replication {

/// The state of a replica, as in pb::Disk.CopyState. `out` means out of date, and `rewritten` means
/// that a resynchronisation is overwriting the replica.
enum class replica_state : std::uint8_t { in_sync, out, rewritten };

/// pb::Disk.Copy.turn, if this node has asked for it. The last two are granted.
enum class turn_state : std::uint8_t { none, waiting, catch_up, full_copy };

/// Returns true if a copy of this size must ask for a turn first. A very small one needs none, and
/// a catch-up that has grown into a full copy (is_full_copy()) needs a new one.
[[nodiscard]] constexpr bool needs_turn(turn_state held, std::uint64_t bytes) noexcept {
  return (held == turn_state::none && bytes > 4 << 20) ||
         (held == turn_state::catch_up && bytes > 1 << 30);
}

/// As in pb::RebuildTurn.
struct turn_request {
  std::uint64_t bytes = 0;  // 0: none
  bool is_catch_up = false;
  friend bool operator==(const turn_request&, const turn_request&) = default;
};

struct replica {
  node_id node;
  replica_state state = replica_state::in_sync;
  std::uint64_t stamp = 0;            // the minimum generation that the replica's stamp must have
  std::uint64_t placed = 0;           // pb::Disk.Copy.placed; a different value means a new replica
  std::string address;                // the node's host:port; empty: unknown
  bool is_failing = false;            // pb::Disk.Copy.failing_ms is set
  std::vector<node_id> sources = {};  // pb::Disk.Copy.sources
  turn_state turn = turn_state::none;
  std::uint64_t bandwidth = 0;  // of its turn
  friend bool operator==(const replica&, const replica&) = default;
};

/// The VM's node and live migration target: the input of the state machines in migration.hpp.
struct vm_location {
  std::uint64_t generation = 0;  // the VM's generation, which identifies an attempt
  node_id node;
  std::uint64_t placed = 0;  // pb::Vm.placed_index; changes with each placement on a node
  node_id to;                // the migration target; unset: no live migration is requested
  bool verify = false;
  std::uint64_t arrived_attempt = 0;  // the attempt whose memory may run on `node`; 0: none
  std::uint32_t max_downtime_ms = 0;  // 0: no limit
  bool may_exceed_downtime = false;   // the alternative is a restart of the guest
  bool is_urgent = false;             // there is no time to wait for the throttling
  std::uint64_t bandwidth = 0;        // for the memory, in bytes per second; 0: no limit
  friend bool operator==(const vm_location&, const vm_location&) = default;
};

/// The short checksum of one range. It is odd, so that even values can have other meanings.
using block_sum = std::uint64_t;

struct block_id {
  std::uint32_t disk = 0;
  std::uint64_t index = 0;  // counted from the start of the disk
  friend bool operator==(const block_id&, const block_id&) = default;
};

/// A range in which a verification has left two replicas different (pb::Difference).
struct difference {
  std::uint32_t disk = 0;
  std::uint64_t block = 0;  // counted from the start of the disk
  block_sum first = 0;
  block_sum second = 0;
  node_id damaged;           // the replica with `first`, if it is known to be the damaged one
  bool is_outvoted = false;  // no checksum proves that

  [[nodiscard]] block_id id() const noexcept { return {disk, block}; }
  /// Returns true if `first` is readable, and a stored checksum has shown it to be damaged.
  [[nodiscard]] bool is_proven() const noexcept {
    return damaged && !is_outvoted && first != 0 && second != 0;
  }
  [[nodiscard]] bool is_between(block_sum a, block_sum b) const noexcept {
    return a != 0 && b != 0 && ((a == first && b == second) || (a == second && b == first));
  }
  friend bool operator==(const difference&, const difference&) = default;
};

/// The cluster's record of a VM's replicas, as applied on this node.
struct decision {
  std::uint64_t generation = 0;   // increases with each change
  bool open = false;              // the disks are open, so a guest may have written to them
  std::uint64_t opener = 0;       // the relay that opened them: pb::Vm.disks_opener
  std::vector<replica> replicas;  // includes the writer's local replica
  std::uint64_t verify = 0;       // pb::Verifying.id of the requested verification; 0: none
  node_id repair_from;            // pb::Verifying.repair_from
  vm_location vm = {};
  std::uint64_t resync_bandwidth = 0;  // in bytes per second; 0: no limit
  bool uses_checksums = false;         // this and the next: as in pb::Verifying
  bool repairs_damage = false;
  bool is_ending = false;  // the VM is migrating or stopping, so it may do without its local drive
  bool is_rolled_back = false;  // only the local replica has had a rollback
  std::vector<difference> differences = {};
  bool has_more_differences = false;
  bool is_scheduled = false;  // this and the next two: as in pb::Verifying
  bool may_be_alone = false;
  node_id chosen = {};

  [[nodiscard]] bool has_differences() const noexcept {
    return !differences.empty() || has_more_differences;
  }
  [[nodiscard]] bool lists_difference_in(block_id block) const noexcept {
    return std::ranges::contains(differences, block, &difference::id);
  }
  friend bool operator==(const decision&, const decision&) = default;
};

/// Matches pb::CopiesChange.What.
enum class change : std::uint8_t {
  progress,
  open,
  close,
  out,
  rewrite,
  in_sync,
  refit,
  verify,
  hand_over
};

/// The result of verifying one replica (pb::Verified.Copy). Counts and positions are in ranges.
struct finding {
  node_id node;
  std::uint64_t differing = 0;
  bool more = false;
  std::uint64_t first = 0;
  std::uint64_t unreadable = 0;
  bool repaired = false;
  std::uint64_t damaged = 0;
  std::uint64_t intact = 0;
  std::uint64_t unsettled = 0;
  friend bool operator==(const finding&, const finding&) = default;
};

/// Matches pb::Judged.
struct judged_blocks {
  std::uint64_t by_majority = 0;
  std::uint64_t by_default = 0;
  std::uint64_t need_choice = 0;
  std::uint64_t need_stop = 0;
  std::uint64_t lost = 0;
  friend bool operator==(const judged_blocks&, const judged_blocks&) = default;
};

/// A change for the cluster to apply. It stays pending until a decision fulfils it or makes it
/// obsolete, so it may be lost or sent more than once.
struct proposal {
  change what = change::open;
  std::uint64_t generation = 0;  // the generation of the decision that it is based on
  node_id replica;            // for out, rewrite, in_sync and progress; for hand_over, the target
  std::uint32_t percent = 0;  // for progress
  std::uint64_t opener = 0;   // for open
  std::vector<node_id> stamped;  // replicas that are stamped with generation + 1
  std::uint32_t disks = 0;       // the number of the guest's disks; 0: not reported
  std::uint64_t differed = 0;    // for in_sync: ranges that differed in a complete replica
  // For verify:
  std::uint64_t verify = 0;      // decision::verify
  std::uint64_t unreadable = 0;  // unreadable ranges in the local replica
  std::vector<finding> found;    // one for each other replica
  // For hand_over, which does not use `generation`:
  std::uint64_t vm_generation = 0;
  std::uint64_t still_ms = 0;      // the downtime until the target had all of the memory
  std::uint32_t seconds_left = 0;  // for progress; 0: unknown
  std::string discarded_map = {};  // why the resynchronisation compares everything, if it does
  std::string failure = {};        // this and the next: as in pb::CopiesChange
  bool diskless = false;
  // For verify and in_sync:
  std::uint64_t rewritten = 0;  // other ranges of the local replica that were repaired
  std::vector<difference> differences = {};
  std::optional<judged_blocks> judged = {};
  bool has_more_damage = false;  // this and the next: as in pb::CopiesChange
  bool has_doubts = false;
  turn_request turn = {};  // for progress

  /// For verify: returns false while it is still running, at `percent`.
  [[nodiscard]] bool has_result() const noexcept { return !found.empty() || judged; }
  friend bool operator==(const proposal&, const proposal&) = default;
};

}  // namespace blixard::replication
