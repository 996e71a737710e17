// What a run is made of: its seed, its length, its faults, and the bug that is planted in it.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/faults/injected_replication_bugs.hpp"

namespace blixard::sim::disks {

/// What goes wrong. A seed draws which of them it has.
enum class fault : std::uint8_t {
  daemon_killed,  // the node's process ends; VMs go on
  host_killed,    // all processes of a host end; what they had written stays
  power_lost,     // so does any part of what was not synced
  suspended,      // a host stands still, and goes on
  cut_off,        // two hosts, or one and all others, do not hear each other
  put_back,       // after one of the first: an older copy of the host's directory, or an empty one
  disk_error,     // a host's disk refuses writes and syncs for a while
  slow_disk,      // its syncs take seconds
  guest_killed,   // QEMU ends without a word
  moved,          // the VM ends in order, and starts elsewhere
  replaced,       // a copy is taken from its host, and given to it anew
  refitted,       // the VM gets other disks while it runs
  cluster_lost,   // all hosts are killed, and the cluster is made anew of an older state
  // With options::verifies:
  verified,  // somebody has the copies compared, or repaired
  rotted,    // bytes of a file become others, or cannot be read
  // With options::moves:
  moved_live,    // somebody moves the VM with its memory
  told_to_stay,  // ... or cancels that, makes it cold, or gives the VM another command
  lags,          // a host applies nothing for a while, and then all at once
};
inline constexpr std::size_t fault_count = 18;
[[nodiscard]] std::string_view to_string(fault f) noexcept;

/// Bugs of what surrounds the decisions, which the simulation does itself.
enum class mutant : std::uint8_t {
  none,
  copy_is_original,      // a file that was put back is taken for the one that the stamp is of
  old_writer_stays,      // a copy takes writes of a connection that was replaced
  old_writer_starts,     // a VM starts while another host still writes to its disk
  lease_outlived,        // a VM runs on when its host's lease has ended
  started_anywhere,      // the cluster starts a VM from any copy
  started_early,         // a node starts a VM before it knows what became of it meanwhile
  back_after_use,        // a host gets a frozen VM back that has run on another one meanwhile
  started_while_moving,  // a host starts another guest while a hand-over may be on its way
};
inline constexpr std::size_t mutant_count = 9;

struct options {
  std::uint64_t seed = 1;
  std::uint64_t faults = 30;                // how many things go wrong
  std::array<bool, fault_count> without{};  // faults that the caller leaves out
  bool verifies = false;                    // copies are compared, and rot
  bool moves = false;  // the VM moves live; in a third of the seeds it has no disk
  mutant member_environment = mutant::none;
  replication_bug decisions = replication_bug::none;
};

/// Names of all bugs that this program can plant.
[[nodiscard]] std::vector<std::string_view> plantable();
/// False: this program has no such bug, or fault.
[[nodiscard]] bool inject_by_name(options& o, std::string_view name);
[[nodiscard]] bool leave_out(options& o, std::string_view name);
/// Empty: none.
[[nodiscard]] std::string_view injected_in(const options& o) noexcept;
[[nodiscard]] std::string replay_command(const options& o);

}  // namespace blixard::sim::disks
