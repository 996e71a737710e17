// The options of a run: its seed, its size, the probability of each fault, and the injected bug.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/faults/injected_access_bugs.hpp"
#include "runtime/base/faults/injected_policy_bugs.hpp"
#include "runtime/base/faults/injected_recovery_bugs.hpp"
#include "tests/sim/dice.hpp"

namespace blixard::sim {

/// The kinds of fault, each with its own probability. Unless noted otherwise, the probability
/// applies per message for message faults, and per nemesis round (20 virtual milliseconds) for the
/// rest. Corruption (rot_*, lost_write, misdirected) affects a disk only while no other disk is
/// damaged, because a damaged majority cannot be repaired.
enum class fault : std::uint8_t {
  loss,          // a message is lost
  duplicate,     // a message arrives twice
  delay,         // a message takes up to a second instead of up to 5 ms
  partition,     // the nodes are temporarily split into two groups
  oneway,        // one direction of one link is temporarily cut
  ring,          // each node reaches only its two neighbours (three nodes form a line)
  bridge,        // the nodes are split into two groups, and one node reaches both
  flapping,      // a link goes down and up every 10 to 150 ms
  crash,         // a node loses power; some of its unsynced writes survive
  torn,          // arbitrary unsynced sectors survive instead of a prefix (per crash)
  power_call,    // a node loses power during a disk operation
  kill,          // a node's process exits; its disk loses nothing and its VMs keep running
  power_cut,     // all nodes lose power together
  pause,         // a process is paused for up to a second; its VMs keep running
  slow_disk,     // a write takes up to 100 ms instead of up to 3 ms (per write)
  sync_error,    // a sync fails and may drop the unwritten data; the process exits
  disk_full,     // a disk is temporarily full
  rot_log,       // a bit flips in the log
  rot_snapshot,  // a bit flips in a snapshot
  lost_write,    // a sector is acknowledged but not written
  misdirected,   // a sector is written to the wrong offset in its file
  membership,    // members are added, removed or replaced
  transfer,      // leadership is transferred
  drift,         // each clock runs up to 10 % fast or slow (per seed)
  clock_jump,    // a clock jumps ahead by up to 40 ms
  lease_reads,   // reads use the leader's lease instead of heartbeat rounds (per seed)
  ranks,         // nodes have different election priorities (per seed)
  reorder,       // a message is held for up to 20 ms while others overtake it
  stall,         // a state machine stalls for up to two seconds while its node keeps running
  short_reign,   // a new leader is cut off or stopped almost immediately (per election)
  split_change,  // a partition immediately follows a membership change (per change)
  snapshots,     // snapshots are frequent and the log is short (per seed)
  chunk_loss,    // a snapshot chunk is lost
  lease_edge,    // the node with the slowest clock leads, and is cut off while it serves reads
  lost_disk,     // a host comes back with an empty disk
  witnesses,     // some voters store no data (per seed)
  chunk_stop,    // the sender or receiver of a snapshot chunk stops right after it (per chunk)
  comeback,      // a removed node returns with an empty disk to nodes that missed its removal
  planned_stop,  // a process requests a longer lease and then exits; its VMs keep running
  old_copy,      // a host comes back with an older copy of its disk
  all_copies,    // all hosts come back with copies of their disks
  recover,       // a majority is lost permanently, and the cluster is recovered from a survivor
  restore,       // all nodes are lost, and the cluster is restored from a backup
  moved,         // a host comes back at a new address
  all_moved,     // all hosts come back at new addresses
  update,        // nodes start on an older version; one is updated or rolled back
  failover,      // leases are lengthened (`cluster set --failover-after`) or shortened again
  /// A node with a frozen VM registers, and the VM's new host shuts down (per registration).
  returned_to,
  permissions,  // a named user sends a command, or a host claims an id (per 5 ms)
  tasks,        // a node starts a job, or a user cancels a task or drains a node (per 50 ms)
  policies,     // VMs are backed up nightly, and a backup run fails (per run)
  suspends,     // a VM's owner suspends, resumes, stops or starts it (per 10 ticks)
  jobs,         // a job's owner changes its --ttl or --on-exit (per node and 10 ticks)
  hardware,     // the owner operates on a VM with UEFI, a TPM or devices (per VM and 5 ticks)
  wrong_clock,  // a host's wall clock steps by minutes to years, or is corrected
};
inline constexpr std::size_t fault_count = 55;
[[nodiscard]] std::string_view to_string(fault f) noexcept;

/// Bugs that are injected into the simulator's own driver. Those in product code are listed in
/// runtime/base/faults/injected_*.hpp.
enum class mutant : std::uint8_t {
  none,
  retry_without_session,  // commands lose their operation id
  empty_disk_votes,       // a member that comes back with an empty disk votes immediately
  removed_id_is_new,      // a removed node that comes back with an empty disk votes immediately
  end_unheard,            // a node keeps running after it learns that its cluster was replaced
  absent_know_all,        // the feature level rises regardless of the versions of absent members
  own_commands_unsigned,  // a node's own commands carry no caller
  task_begun_twice,       // the command that begins a task loses its operation id
  image_without_task,     // a node adds an image even if its task was cancelled or has ended
  memory_used_twice,      // the saved memory file is kept after the guest resumes
  gone_too_early,         // a node reports a VM as gone while its QEMU still holds devices
  // These show only with --lasting.
  election_ignores_syncs,   // elections time out while votes are being synced
  lease_waits_for_drive,    // a node does not renew its lease while its drive is busy
  hung_node_keeps_lease,    // the leader keeps renewing the lease of a node with a hung drive
  slow_drive_unreported,    // a node reports only a drive that has stalled
  idle_drive_unprobed,      // an idle node does not sync, so its drive seems to hang
  drop_not_delayed,         // the leader drops a replica for a node whose contact is not steady
  stranded_node_is_silent,  // a node that the leader does not answer tells nobody
  paths_unreported,         // a node does not report its faulty paths
};
inline constexpr std::size_t mutant_count = 19;
/// Returns the names of all bugs that this program can inject.
[[nodiscard]] std::vector<std::string_view> injectable_bugs();

struct options {
  std::uint64_t seed = 1;
  std::uint64_t ops = 200;    // client operations
  std::uint64_t nodes = 0;    // initial cluster size; 0 lets the seed choose 3 or 5
  std::uint64_t events = 60;  // how many recent events a failure prints; must be > 0
  bool lasting = false;       // faults never heal (lasting.cpp)
  mutant driver_bug = mutant::none;
  bug core_bug = bug::none;
  recovery_bug recovery = recovery_bug::none;
  access_bug permissions = access_bug::none;
  policy_bug policies = policy_bug::none;
  std::array<std::optional<ppm>, fault_count> fixed{};  // probabilities set with --fault
};

/// Parses "name=probability", with a decimal in [0, 1]. Returns false if either part is invalid.
[[nodiscard]] bool set_probability(options& o, std::string_view text);
/// Selects the bug to inject. Returns false if this program has no such bug.
[[nodiscard]] bool inject_by_name(options& o, std::string_view name);
/// Returns the name of the injected bug, or an empty string if there is none.
[[nodiscard]] std::string_view injected_in(const options& o) noexcept;
/// Returns the fault probabilities of a run. The seed chooses them, and `o.fixed` overrides them.
[[nodiscard]] std::array<ppm, fault_count> draw_probabilities(const options& o);
/// Returns the command that reproduces the run.
[[nodiscard]] std::string replay_command(const options& o);

}  // namespace blixard::sim
