// The options of a run: its seed, its length, its faults and the injected bug.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/faults/injected_replication_bugs.hpp"

namespace blixard::sim::disks {

/// The kinds of fault. Each seed enables a random subset.
enum class fault : std::uint8_t {
  daemon_killed,  // the node process exits; VMs keep running
  host_killed,    // all processes of a host exit; their writes survive
  power_lost,     // the same, but only some unsynced writes survive
  suspended,      // a host is suspended and later resumes
  cut_off,        // a host is cut off from one other host, or from all
  put_back,       // a host is killed and comes back with an older or empty data directory
  disk_error,     // a host's disk temporarily rejects writes and syncs
  slow_disk,      // a host's syncs take seconds
  guest_killed,   // QEMU exits without warning
  moved,          // the VM shuts down cleanly and is placed again
  replaced,       // a replica is removed from its host and added there again
  refitted,       // a disk is hot-plugged into the running VM
  cluster_lost,   // all hosts are killed, and the cluster is restored from an older state
  // With options::verifies:
  verified,  // an operator verifies or repairs the replicas
  rotted,    // bytes of a file are corrupted or become unreadable
  // With options::moves:
  moved_live,    // an operator starts a live migration
  told_to_stay,  // an operator cancels the migration, makes it cold, or sends another command
  lags,          // a host applies no entries for a while, and then catches up in one step
  // With options::drives:
  drive_dies,   // all I/O fails, until the host is rebooted with the same drive or a new one
  drive_hangs,  // the same, but each error takes up to a minute
  drive_full,   // the replica rejects writes, possibly for long enough to be replaced
  sync_fails,   // one write or sync fails on the VM's host
  bad_block,    // cells cannot be read until they are written
  write_lost,   // a cell returns what it held at the last verification
  truncated,    // a host is killed, and its file loses its end
};
inline constexpr std::size_t fault_count = 25;
[[nodiscard]] std::string_view to_string(fault f) noexcept;

/// Bugs that are injected into the simulated hosts and cluster rather than into product code.
enum class mutant : std::uint8_t {
  none,
  copy_is_original,          // a file that was restored from a backup is trusted to match its stamp
  old_writer_stays,          // a replica accepts writes from a connection that was replaced
  old_writer_starts,         // a VM starts while another host still writes to its disk
  lease_outlived,            // a VM keeps running after its host's lease has expired
  started_early,             // a restarted node starts a VM before it has caught up with the log
  back_after_use,            // a host gets a frozen VM back although it has run elsewhere since
  started_while_moving,      // a host starts a new guest while a handover may still be committed
  mark_before_sync,          // a mark is saved although the writes before it are not durable
  mark_passes_writes,        // the local writes that are in flight at a mark count as before it
  one_sided_changes,         // only the writer's changes are compared
  checksums_outlive_writes,  // a stored checksum counts although its range was written since
  flush_passes_writes,       // a replica syncs before the earlier writes have reached its file
};
inline constexpr std::size_t mutant_count = 13;

struct options {
  std::uint64_t seed = 1;
  std::uint64_t faults = 30;                // the number of faults to inject
  std::array<bool, fault_count> without{};  // faults disabled with --without
  bool verifies = false;                    // enables verification and bit rot
  bool moves = false;   // enables live migration; a third of the seeds then have no disk
  bool marks = false;   // enables change maps
  bool drives = false;  // enables drive faults and stored checksums; needs `verifies` and `marks`
  mutant environment_bug = mutant::none;
  replication_bug decisions = replication_bug::none;

  /// Returns true if the guest is emulated, and false if it runs under KVM.
  [[nodiscard]] bool emulates() const noexcept { return seed % 2 == 0; }
};

/// Returns the names of all bugs that this program can inject.
[[nodiscard]] std::vector<std::string_view> injectable_bugs();
/// These two return false if this program has no bug or fault of that name.
[[nodiscard]] bool inject_by_name(options& o, std::string_view name);
[[nodiscard]] bool leave_out(options& o, std::string_view name);
/// Returns the name of the injected bug, or an empty string if there is none.
[[nodiscard]] std::string_view injected_in(const options& o) noexcept;
[[nodiscard]] std::string replay_command(const options& o);

}  // namespace blixard::sim::disks
