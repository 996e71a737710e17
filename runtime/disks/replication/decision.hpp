// What the cluster has decided about the copies of a VM's disks, and what the relay wishes to have
// decided: pb::Vm and pb::CopiesChange without Protobuf.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "messages/ids.hpp"

namespace blixard::replication {

/// As pb::Disk.CopyState.
enum class copy_state : std::uint8_t { in_sync, out, rewritten };

struct copy {
  node_id node;
  copy_state state = copy_state::in_sync;
  std::uint64_t stamp = 0;   // the generation that its file proves at least
  std::uint64_t placed = 0;  // pb::Disk.Copy.placed: another number is another copy
  std::string address;       // where its node listens, host:port; empty: not known
  friend bool operator==(const copy&, const copy&) = default;
};

/// Where the VM is, and where it is to go with its memory: what the movers go by (migration.hpp).
struct vm_location {
  std::uint64_t generation = 0;  // of the VM: names a try
  node_id node;
  std::uint64_t placed = 0;  // pb::Vm.placed_index: another number is another stay
  node_id to;                // none: no try is to be under way
  bool verify = false;
  std::uint64_t came_with = 0;  // the try whose memory may go on at `node`; 0: none
  friend bool operator==(const vm_location&, const vm_location&) = default;
};

/// As applied on this node.
struct decision {
  std::uint64_t generation = 0;  // grows with each change
  bool open = false;             // a guest may have written since
  std::uint64_t opener = 0;      // whose: pb::Vm.disks_opener
  std::vector<copy> copies;      // the writer's own among them
  std::uint64_t verify = 0;      // pb::Verifying.id of the comparison that is asked for; 0: none
  node_id repair_from;           // pb::Verifying.repair_from
  vm_location vm = {};
  friend bool operator==(const decision&, const decision&) = default;
};

/// As pb::CopiesChange.What.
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

/// What a comparison has found of one copy, in ranges: pb::Verified.Copy.
struct finding {
  node_id node;
  std::uint64_t differing = 0;
  bool more = false;
  std::uint64_t first = 0;
  std::uint64_t unreadable = 0;
  bool repaired = false;
  friend bool operator==(const finding&, const finding&) = default;
};

/// It stands until a decision fulfils it or makes it pointless; whoever carries it to the cluster
/// may repeat it, and lose it.
struct wish {
  change what = change::open;
  std::uint64_t generation = 0;  // of the decision that it is about
  node_id copy;                  // of out, rewrite, in_sync, progress; of hand_over: the target
  std::uint32_t percent = 0;     // of progress
  std::uint64_t opener = 0;      // of open
  std::vector<node_id> stamped;  // whose files have the stamp generation + 1: pb::CopiesChange
  std::uint32_t disks = 0;       // that the guest has; 0: not said
  std::uint64_t differed = 0;    // of in_sync: ranges that were others there, in a whole file
  // Of verify:
  std::uint64_t verify = 0;      // decision::verify
  std::uint64_t unreadable = 0;  // ranges of the writer's own file
  std::vector<finding> found;    // none: it goes on, at `percent`
  // Of hand_over, which names no `generation`:
  std::uint64_t vm_generation = 0;
  std::uint64_t still_ms = 0;
  friend bool operator==(const wish&, const wish&) = default;
};

}  // namespace blixard::replication
