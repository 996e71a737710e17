// What a simulation is asked to do: seed, size, how often what goes wrong, and which bug is
// planted.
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

/// Faults with a dial each. Messages: per message. The others: per round of the nemesis (every 20
/// virtual milliseconds), per node or per cluster as their name says. Damage (rot_*, lost_write,
/// misdirected) strikes a disk only while no other is damaged: more than a minority cannot be
/// repaired by anybody.
enum class fault : std::uint8_t {
  loss,          // a message is lost
  duplicate,     // a message arrives twice
  delay,         // a message takes up to a second instead of up to 5 ms
  partition,     // the nodes are split in two groups, for a while
  oneway,        // one direction of one link is cut, for a while
  ring,          // everybody hears only two neighbours, for a while (three nodes: a line)
  bridge,        // two halves that only one node hears both of, for a while
  flapping,      // a link that fails and comes back every few milliseconds, for a while
  crash,         // a node loses power; a part of its unsynced writes survives
  torn,          // of those writes any sectors survive, not a prefix (chance per crash)
  power_call,    // a node loses power in the middle of a call to its disk
  kill,          // a node's process ends; its disk loses nothing, its VMs run on
  power_cut,     // all nodes lose power at once
  pause,         // a process stands still for up to a second; its VMs run on
  slow_disk,     // a write takes up to 100 ms instead of up to 3 (per write)
  sync_error,    // a sync fails and forgets what it did not write; the process ends
  disk_full,     // a disk has no space, for a while
  rot_log,       // a bit of the log flips
  rot_snapshot,  // a bit of a snapshot flips
  lost_write,    // a sector is acknowledged and not written
  misdirected,   // a sector is written to another place of its file
  membership,    // members are added, removed, replaced
  transfer,      // leadership is handed over
  drift,         // clocks differ by up to 10 % each (chance per seed)
  clock_jump,    // a clock skips up to 40 ms
  lease_reads,   // reads by lease instead of rounds (chance per seed)
  ranks,         // nodes differ in election priority (chance per seed)
  reorder,       // a message waits up to 20 ms while others overtake it
  stall,         // a state machine stands still for up to two seconds; the rest of its node goes on
  short_reign,   // who becomes leader is cut off or stopped at once (chance per election)
  split_change,  // the nodes are split right after a change of members (chance per change)
  snapshots,     // snapshots are taken all the time, the log is short (chance per seed)
  chunk_loss,    // a chunk of a snapshot is lost
  lease_edge,    // who has the slowest clock leads, and is cut off while it is asked for reads
  lost_disk,     // a machine comes back with an empty disk
  witnesses,     // some voters have no data (chance per seed)
  chunk_stop,    // who sent a chunk, or got it, stops right then (chance per chunk)
  comeback,      // who was removed returns with an empty disk to those who have not heard of it
  planned_stop,  // a process asks for a longer lease, and ends soon after; its VMs run on
  old_copy,      // a machine comes back with an older copy of its disk
  all_copies,    // all machines come back with copies of their disks
  recover,       // a majority is gone for good, and a survivor goes on alone
  restore,       // all are gone, and a backup of one of them goes on
  moved,         // a machine comes back at another address
  all_moved,     // all do
  update,       // one more node gets today's program, all began with an older one; or one goes back
  failover,     // leases become longer (`cluster set --failover-after`), or as short as before
  returned_to,  // a node with a frozen VM registers, and that VM's new host shuts down (chance
                // each)
  permissions,  // somebody with a name gives a command, or a host claims an id (chance per 5 ms)
  tasks,        // a node begins a job; somebody cancels a task, or drains a node (chance per 50 ms)
  policies,     // VMs are backed up each night, and a run fails (chance per run)
  suspends,     // the owner of a VM suspends, resumes, stops or starts it (chance per 10 ticks)
  jobs,         // the owner of a job changes when it goes (chance per 10 ticks of each node)
  hardware,     // the owner of VMs with UEFI, a TPM or devices meddles (chance per VM and 5 ticks)
};
inline constexpr std::size_t fault_count = 54;
[[nodiscard]] std::string_view to_string(fault f) noexcept;

/// Bugs planted in the simulation's own driver: in how clients repeat a command, and a node asks to
/// join. Those in the code that nodes and simulation share are in runtime/base/planted*.hpp.
enum class mutant : std::uint8_t {
  none,
  retry_without_session,  // commands lose their operation id
  empty_disk_votes,       // a member that comes back with an empty disk votes at once
  removed_id_is_new,      // an id that was removed and comes back with an empty disk votes at once
  end_unheard,            // a member of a cluster that was recovered elsewhere goes on when told so
  absent_know_all,        // the level rises whatever the programs of members know that are away
  own_commands_unsigned,  // what a node does by itself is done by anybody
  task_begun_twice,       // the beginning of a task loses its operation id
  image_without_task,     // a node adds an image, whatever has become of its task
  memory_used_twice,      // the file of a memory stays when its guest goes on
  gone_too_early,         // a node says that a VM is gone whose QEMU still has its devices
};
inline constexpr std::size_t mutant_count = 11;
/// The names of all bugs that this program can plant.
[[nodiscard]] std::vector<std::string_view> plantable();

struct options {
  std::uint64_t seed = 1;
  std::uint64_t ops = 200;    // client operations
  std::uint64_t nodes = 0;    // at the start; 0: 3 or 5 by the seed
  std::uint64_t events = 60;  // the last ones that a failure tells; > 0
  mutant driver_bug = mutant::none;
  bug core_bug = bug::none;
  recovery_bug recovery = recovery_bug::none;
  access_bug permissions = access_bug::none;
  policy_bug policies = policy_bug::none;
  std::array<std::optional<ppm>, fault_count> fixed{};  // dials that the caller sets
};

/// Sets a dial from "name=probability" (a decimal in [0, 1]). False: no such thing.
[[nodiscard]] bool set_dial(options& o, std::string_view text);
/// Plants a bug by its name. False: this program has no such bug.
[[nodiscard]] bool inject_by_name(options& o, std::string_view name);
/// The name of what is planted; empty: nothing.
[[nodiscard]] std::string_view injected_in(const options& o) noexcept;
/// The dials of one run: a random selection by the seed, overruled by what the caller fixed.
[[nodiscard]] std::array<ppm, fault_count> draw_dials(const options& o);
/// The command that repeats the run.
[[nodiscard]] std::string replay_command(const options& o);

}  // namespace blixard::sim
